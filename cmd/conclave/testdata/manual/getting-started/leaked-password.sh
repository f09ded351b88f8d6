# needs: postgres psql git python3
# The application has four workers, each of which logs in anew for every query. The file queries gets the outcome of each.
leaked=Vq7-xT2mKd94LpZw81Rb
psql --quiet --set ON_ERROR_STOP=1 <<SQL
CREATE ROLE shop LOGIN PASSWORD '$leaked';
CREATE DATABASE shop OWNER shop;
\connect shop
SET ROLE shop;
CREATE TABLE orders (id serial, who text);
SQL
replace db.example:5432 "127.0.0.1:$PGPORT"
export QUERIES=$RESULTS/queries
: >"$QUERIES"

mkdir shop
cd shop
git init --quiet
commit() { git -c user.name=ann -c user.email=ann@example.com commit --quiet --all --message "$1"; }
echo "DATABASE_URL=postgres://shop:$leaked@127.0.0.1:$PGPORT/shop" >.env
git add .env
commit 'Add the settings'
rm .env
commit 'Remove the settings'

program ./server '
unset PGUSER PGPASSWORD
running=$(mktemp)
trap "rm $running" TERM
work() {
  trap "" TERM
  while [[ -e $running ]]; do
    psql -qAt -c "INSERT INTO orders (who) VALUES (session_user) RETURNING who" "$DATABASE_URL" >>"$QUERIES" 2>&1 || echo failed >>"$QUERIES"
  done
}
for _ in 1 2 3 4; do work & done
until wait; do :; done'

served() { (($(grep -cx "$1" "$QUERIES") >= $2)); }
logs_in() { PGUSER=$1 PGPASSWORD=$2 psql --command 'SELECT 1' shop >/dev/null 2>&1; }
as_conclave() { PGUSER=conclave PGPASSWORD=$own psql --no-align --tuples-only --set ON_ERROR_STOP=1 --command "$1" shop 2>&1; }
sees_address() { as_conclave "SELECT client_addr FROM pg_stat_activity WHERE usename = 'shop'" | grep -q 127.0.0.1; }
own=Hc4-wN8sYe27GtQa65Um
commands=0

before() {
  ((++commands <= 12)) || fail 'the page has more than 12 commands'
  case $1 in
  psql*)
    cp "$BLOCKS/sql.1" conclave.sql
    echo "$own" >conclave-password.txt
    printf %s "$POSTGRES_CA" >db-ca.pem
    ;;
  esac
}

after() {
  case $1 in
  'conclave run'*)
    application=$!
    eventually served shop 20
    ;;
  psql*) eventually sees_address ;;
  'conclave setup'*) rm conclave-password.txt ;;
  'conclave rotation rotate shop-app')
    eventually served shop_b 20
    logs_in shop "$leaked" || fail 'the old password does not work in the grace period'
    conclave scan --store >/dev/null 2>&1 && fail 'the finding is closed while the password works'
    ;;
  *--end-grace*)
    logs_in shop "$leaked" && fail 'the leaked password still works'
    eventually served shop_b $(($(grep -cx shop_b "$QUERIES") + 20))
    ;;
  'conclave report'*)
    python3 -m zipfile --extract evidence.zip "$RESULTS/evidence"
    grep -rq shop-app "$RESULTS/evidence" || fail 'the evidence does not name the role'
    kill "$application"
    wait "$application" || true
    grep -vx -e shop -e shop_b "$QUERIES" && fail 'a query has failed'
    rows=$(psql --no-align --tuples-only --command 'SELECT count(*) FROM orders' shop)
    ((rows == $(wc -l <"$QUERIES"))) || fail "the database has $rows rows for $(wc -l <"$QUERIES") queries"
    ;;
  esac
  return 0
}
