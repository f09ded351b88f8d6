conclave kv put app/db user=app password=first
echo 'path "secret/data/app/*" { capabilities = ["read"] }' | conclave policy write app -
