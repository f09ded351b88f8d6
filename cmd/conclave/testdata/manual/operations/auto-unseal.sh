# needs: free-addresses
# dev: --dir cluster
grep -Eo "conclave-share-[A-Za-z0-9_-]+" cluster/dev.json >shares
read -r api peer gossip _ <<<"$ADDRESSES"
replace /media/key/conclave key
replace /var/lib/conclave "data --api-address $api --peer-address $peer --gossip-address $gossip --http-address off"
before() { STDIN=shares; }
