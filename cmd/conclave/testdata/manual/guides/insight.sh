conclave kv put app/db password=Zq3vR8nT1cXw5LmK
conclave report owner write secret/app team-a
for name in web batch; do
  approle $name 'path "secret/*" { capabilities = ["read"] }' >$name.id
  conclave run --login "approle role_id=$name secret_id=@$name.id" app/db -- true
done
counted() { [[ $(conclave report secret app/db) == *approle/batch*approle/web* ]]; }
eventually counted
replace 10.1.2.0/24 127.0.0.0/24
