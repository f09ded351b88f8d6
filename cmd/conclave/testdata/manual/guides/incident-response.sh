# needs: postgres psql
psql -c "CREATE ROLE web LOGIN; CREATE ROLE web_b LOGIN"
conclave secrets enable database
conclave api write database/config/main plugin_name=postgresql-database-plugin allowed_roles=web username="$PGUSER" password="$PGPASSWORD" \
  connection_url="postgresql://{{username}}:{{password}}@$PGHOST:$PGPORT/postgres" tls_ca="$POSTGRES_CA"
conclave api write database/static-roles/web db_name=main username=web second_username=web_b rotation_period=720h grace_period=1h
replace 'incident open' 'incident open --yes' # there is no terminal to ask on
