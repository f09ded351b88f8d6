echo 'path "secret/data/app/*" { capabilities = ["read"] }' | conclave policy write app -
root=$CONCLAVE_TOKEN
before() {
  CONCLAVE_TOKEN=$root
  case $1 in
    *'the recipient'*) CONCLAVE_TOKEN='' ;;
  esac
}
