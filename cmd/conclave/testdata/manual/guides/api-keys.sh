# needs: provider
replace https://api.stripe.com/v1/balance "$PROVIDER_URL/balance"
conclave kv put shop/stripe "api_key=$FIRST_KEY"
printf %s "$SECOND_KEY" >typed
before() { STDIN=typed; }
after() {
  case $1 in
    *supply*) [[ $(conclave kv get shop/stripe --field api_key) == "$SECOND_KEY" ]] ;;
  esac
}
