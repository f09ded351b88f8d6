conclave project create shop
for name in ann bob; do
  conclave api write auth/userpass/users/$name password=correct-horse-battery
done
conclave group write developers --add-entities userpass/bob
conclave project role assign shop/developer --group developers
conclave project role assign shop/maintainer --user userpass/ann
id() { conclave audit review list | grep "userpass/$1" | grep -Eo '^[0-9a-f]{16}'; }
replace 3f9a1c0b7d2e4a58 "$(id ann)"
replace 81c07e55a9d3b246 "$(id bob)"
