# needs: provider kubernetes-api
conclave write sys/connections/prod - <<<"$AWS_CONNECTION"
conclave write sys/connections/k8s - <<<"$KUBERNETES_CONNECTION"
conclave project create shop
conclave kv put shop/db password=first
conclave kv put shop/stripe api_key=first
before() {
  case $1 in
    *'conclave import'*) # The copies stay, and play the existing store.
      eventually conclave sync status shop
      conclave sync delete shop
      conclave kv metadata delete shop/db
      conclave kv metadata delete shop/stripe
      ;;
    *--restart-workloads*) conclave kv put shop/web password=first ;;
  esac
}
