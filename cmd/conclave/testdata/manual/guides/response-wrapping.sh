echo 'path "secret/data/app/*" { capabilities = ["read"] }' | conclave policy write app -
admin=$CONCLAVE_TOKEN
before() {
  CONCLAVE_TOKEN=$admin
  case $1 in
    *'the recipient'*) CONCLAVE_TOKEN='' ;;
  esac
}
