conclave kv put shop/db user=app
conclave kv put shop/root user=root
conclave auth enable userpass
conclave api write auth/userpass/users/bob password=swordfish
