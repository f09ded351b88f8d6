# needs: old-vault curl
export VAULT_ADDR=$SOURCE_ADDR VAULT_TOKEN=$SOURCE_TOKEN
unset VAULT_CACERT
source_write() { curl -sf -H "X-Vault-Token: $VAULT_TOKEN" -d "$2" "$VAULT_ADDR/v1/$1"; }
source_write sys/auth/userpass '{"type": "userpass"}'
source_write auth/userpass/users/ann '{"password": "correct-horse-battery"}'
source_write sys/auth/approle '{"type": "approle"}'
source_write auth/approle/role/web '{"token_ttl": "1h", "secret_id_ttl": "2160h"}'
source_write auth/approle/role/web/secret-id '{}' >secret-id.json
source_write sys/mounts/transit '{"type": "transit"}'
source_write transit/keys/orders '{}'
conclave setup migrate --from vault --accept auth/userpass/users/alex --accept identity/entity
replace https://vault-old.example:8200 "$SOURCE_ADDR"
replace 61f3489a- ''
