conclave secrets enable kv --version 2 --path team
conclave policy write staff - <<'END'
path "team/data/*" { capabilities = ["read"] }
path "team/data/prod/*" { capabilities = ["deny"] }
END
