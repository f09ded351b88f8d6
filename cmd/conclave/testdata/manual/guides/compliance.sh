# continued: guides/compliance-rules
conclave kv put prod/db password=short
conclave kv put prod/erp password=twelve-chars
conclave kv put dev/db password=dev
mkdir secrets
printf 'LOG_LEVEL=info\nDB_USER=app\nDB_PASSWORD=short\n' >prod.env
echo DB_PASSWORD=Zq3vR8nT1cXw5LmK9aBd2FgH >secrets/app.env
year=$(date +%Y) month=$(date +%m)
((10#$month < 7)) && replace 2027-03-31 "$year-09-30" || replace 2027-03-31 "$((year + 1))-03-31"
replace 2026-07-01 "$((year - 1))-12-01"
