# root: Use the cluster's root token
# needs: old-vault curl
export VAULT_ADDR=$SOURCE_ADDR VAULT_TOKEN=$SOURCE_TOKEN
unset VAULT_CACERT
CONCLAVE_TOKEN=$ROOT_TOKEN
source_write() { curl -sf -H "X-Vault-Token: $VAULT_TOKEN" -d "$2" "$VAULT_ADDR/v1/$1"; }
source_write sys/mounts/team '{"type": "kv", "options": {"version": "2"}}'
eventually source_write team/data/db '{"data": {"password": "s3cret"}}'
after() { [[ $1 != *--compare* ]] || [[ $(conclave kv get --mount team db --field password) == s3cret ]]; }
