# continued: operations/audit-sinks
# dev: --dir cluster
LEAKED=Zq3vR8nT1cXw5LmK
conclave kv put shop/db password=$LEAKED
replace data/audit cluster/node-1/data/audit
after() { [[ $1 != *'query --value'* && $1 != *'shop/db --summary'* ]] || grep userpass/alex "$OUT"; }
eventually conclave audit verify cluster/node-1/data/audit/audit.log --cluster # a new node has no anchor yet
