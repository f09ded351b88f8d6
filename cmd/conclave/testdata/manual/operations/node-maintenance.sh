# continued: operations/node-clocks operations/node-certificates
# dev: --dir cluster
echo 'node_name = "node-1"' >node.hcl
replace /etc/conclave/node.hcl node.hcl
replace /var/lib/conclave cluster/node-1/data
after() { [[ $1 != *diagnose* ]] || grep -w data "$OUT"; }
