conclave kv put shop/db user=app
conclave kv put shop/root user=root
conclave auth enable userpass
conclave write auth/userpass/users/bob password=swordfish
