user ann 'path "secret/data/none" { capabilities = ["read"] }'
conclave group write platform --add-entities userpass/ann
admin=$CONCLAVE_TOKEN
replace https://conclave.example.com "$VAULT_ADDR"
before() {
  CONCLAVE_TOKEN=$admin
  case $1 in
  *'token identity create'*) CONCLAVE_TOKEN=$(conclave api write auth/userpass/login/ann password=correct-horse-battery --field token) ;;
  *introspect*) conclave api write auth/userpass/login/ann password=correct-horse-battery --field token >ann &&
    conclave --token-file ann identity oidc token deploy --field token >token.jwt ;;
  esac
}
after() { [[ $1 != *introspect* ]] || grep 'active.*true' "$OUT"; }
