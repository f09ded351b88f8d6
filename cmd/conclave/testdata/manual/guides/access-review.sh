conclave api write sys/projects/shop environments=production
for name in ann bob; do user $name 'path "secret/*" { capabilities = ["read"] }'; done
after() {
  [[ $1 == *--due* ]] || return 0
  replace 3f9a1c0b7d2e4a58 "$(grep userpass/ann "$OUT" | grep -Eo '[0-9a-f]{16}')"
  replace 81c07e55a9d3b246 "$(grep userpass/bob "$OUT" | grep -Eo '[0-9a-f]{16}')"
}
