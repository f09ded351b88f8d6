# needs: bucket free-addresses
# dev: --dir cluster
grep -Eo "conclave-share-[A-Za-z0-9_-]+" cluster/dev.json >shares
conclave kv put app/db password=first
mkdir backups
echo secret-access-key >secret.txt
replace /mnt/backups "$HOME/backups"
replace AKIA… "AKIAEXAMPLE --endpoint $S3_URL"
read -r api peer gossip _ <<<"$ADDRESSES"
original_address=$CONCLAVE_ADDR original_ca=$CONCLAVE_CACERT
after() { [[ $1 != *adopt ]] || CONCLAVE_ADDR=$original_address CONCLAVE_CACERT=$original_ca; }
before() {
  STDIN=shares
  case $1 in
  *'schedule offsite'*) STDIN=secret.txt ;;
  *--keep-access*) replace 'snap --keep-access' 'snap --keep-access --yes' ;; # there is no terminal to ask on
  *--dry-run*)
    conclave kv put app/db password=second
    conclave secrets enable kv --path team --version 2
    conclave kv put --mount team db password=first
    conclave user delete bob
    ;;
  *new1.example.org*)
    conclave server --data-dir new --api-address "$api" --peer-address "$peer" --gossip-address "$gossip" --http-address off 2>new.log &
    export CONCLAVE_ADDR=$api CONCLAVE_CACERT=new/ca.pem
    eventually is_empty
    replace new1.example.org:8210 "$api"
    ;;
  esac
}
is_empty() { conclave status || (($? == 2)); }
user bob 'path "secret/*" { capabilities = ["read"] }'
