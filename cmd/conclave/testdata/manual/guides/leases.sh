# needs: postgres psql
. "$SCRIPTS/postgres.bash"
conclave secrets enable database
conclave api write database/config/main plugin_name=postgresql allowed_roles=app tls_ca=@db-ca.pem username=conclave password=@root.txt \
  connection_url="postgresql://{{username}}:{{password}}@127.0.0.1:$PGPORT/app?sslmode=verify-full"
conclave api write database/roles/app db_name=main default_ttl=10m max_ttl=1h creation_statements="CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'"
echo 'path "database/creds/app" { capabilities = ["read"] }' | conclave policy write app -
admin=$CONCLAVE_TOKEN app=$(conclave token create --policy app --field token)
before() {
  case $1 in
    *creds.json*) CONCLAVE_TOKEN=$app ;;
    *) CONCLAVE_TOKEN=$admin ;;
  esac
}
after() {
  case $1 in
    *'creates a user'*) (($(users) == 1)) || fail 'no user was created' ;;
    *--wait*) (($(users) == 0)) || fail 'a user is left' ;;
  esac
}
