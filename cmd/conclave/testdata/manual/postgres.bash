# Prepares PostgreSQL as the manual describes it. Conclave's user has only the privileges that the manual names.
psql --quiet --set ON_ERROR_STOP=1 <<'SQL'
CREATE DATABASE app;
CREATE ROLE conclave LOGIN CREATEROLE PASSWORD 'first';
CREATE ROLE readers ADMIN conclave;
CREATE ROLE billing_a LOGIN ADMIN conclave;
CREATE ROLE billing_b LOGIN ADMIN conclave;
SQL
printf first >root.txt
printf %s "$POSTGRES_CA" >db-ca.pem
replace db.example:5432 "127.0.0.1:$PGPORT"
replace db2.example:5432 "localhost:$PGPORT"
users() { psql --tuples-only --no-align --command "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%'"; }
