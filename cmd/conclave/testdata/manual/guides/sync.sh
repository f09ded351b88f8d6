# needs: aws-account kubernetes-cluster
printf %s "$MOTO_SECRET" | conclave sync connection write prod --type aws --region us-east-1 --url "$MOTO_URL" --access-key-id "$MOTO_KEY_ID" --secret-access-key -
printf %s "$K8S_CA" >k8s-ca.pem
printf %s "$K8S_TOKEN" | conclave sync connection write k8s --type kubernetes --url "$K8S_URL" --tls-ca @k8s-ca.pem --access-token -
conclave project create shop
conclave kv put shop/db password=first
conclave kv put shop/stripe api_key=first
before() {
  case $1 in
    *'conclave kv import'*) # The copies stay, and play the existing store.
      eventually conclave sync status shop
      conclave sync delete shop
      conclave kv metadata delete shop/db
      conclave kv metadata delete shop/stripe
      ;;
    *--restart-workloads*) conclave kv put shop/web password=first ;;
  esac
}
