conclave kv put shop/db user=app
conclave kv put shop/root user=root
conclave api write auth/userpass/users/bob password=correct-horse-battery
