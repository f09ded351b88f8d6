# needs: free-addresses curl
# dev: --nodes 3
# node FILE API PEER GOSSIP writes the configuration of another node.
node() { printf 'data_dir = "%s.data"\napi { address = "%s" }\npeer { address = "%s" }\ngossip { address = "%s" }\nhttp { address = "off" }\n' "$@" >"$1"; }
read -ra free <<<"$ADDRESSES"
node node.hcl "${free[@]:0:3}"
replace /etc/conclave/node.hcl node.hcl
replace /var/lib/conclave node.hcl.data
replace 10.0.0.5:9102 "${free[3]}"
conclave operator seal --address "${CONCLAVE_ADDR##*,}"
after() { [[ $1 != *--metrics-address* ]] || eventually curl -sf "http://${free[3]}/metrics"; }
