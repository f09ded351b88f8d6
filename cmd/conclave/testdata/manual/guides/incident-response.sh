# needs: postgres psql
psql -c "CREATE ROLE web LOGIN; CREATE ROLE web_b LOGIN"
conclave secrets enable database
conclave api write database/config/main plugin_name=postgresql-database-plugin allowed_roles=web username="$PGUSER" password="$PGPASSWORD" \
  connection_url="postgresql://{{username}}:{{password}}@$PGHOST:$PGPORT/postgres" tls_ca="$POSTGRES_CA"
conclave api write database/static-roles/web db_name=main username=web second_username=web_b rotation_period=720h grace_period=1h
replace 'incident open' 'incident open --yes' # there is no terminal to ask on
replace 'incident run 1 --approve 2 ' 'incident run 1 --approve 2 --yes '
replace "--note 'the host" "--yes --note 'the host"
conclave project create shop
conclave env set --env shop/production DB_HOST=db.internal DB_PASSWORD=the-first-password
bob=$(user bob 'path "secret/data/shop/*" { capabilities = ["read", "update", "patch"] }')
CONCLAVE_TOKEN=$bob conclave kv patch shop/production/variables DB_HOST=elsewhere.example
eventually bash -c 'conclave report identity userpass/bob | grep shop/production'
printf the-second-password >password
before() { [[ $1 != *DB_PASSWORD=-* ]] || STDIN=password; }
