# needs: openssl python3
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop.example.com -addext basicConstraints=CA:false -days 20 -keyout tls.key -out tls.crt
conclave kv put shop/tls cert=@tls.crt
conclave kv put app/stripe api_key=Zq3vR8nT1cXw5LmK
conclave kv put app/signing-key secret_key=9aBd2FgH7jPs4YuE
conclave report set-expiry app/stripe "$(python3 -c 'import datetime as d; print(d.date.today() + d.timedelta(25))')"
replace 2030-01-31 "$(($(date +%Y) + 1))-12-31"
conclave report owner write secret/shop shop
conclave report owner write secret/app payments
