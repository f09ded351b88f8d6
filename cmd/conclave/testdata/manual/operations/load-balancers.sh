# One node stands in for the load balancer. TestProxiesPage runs real ones.
replace https://vault.example.org:8200 "$VAULT_ADDR"
