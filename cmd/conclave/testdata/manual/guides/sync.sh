# needs: aws-account kubernetes-api
printf %s "$MOTO_SECRET" | conclave connection write prod --type aws --region us-east-1 --url "$MOTO_URL" --access-key-id "$MOTO_KEY_ID" --secret-access-key -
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
