# needs: oidc ldap openssl
# A real OIDC provider stands in for each vendor's, and OpenLDAP for both directories.
for issuer in https://id.example.org/realms/staff https://login.microsoftonline.com/TENANT-ID/v2.0 https://example.okta.com https://accounts.google.com; do
  replace "$issuer" "$OIDC_ISSUER"
done
printf %s "$OIDC_SECRET" >secret
openssl genrsa -out google.pem 2048
jq --null-input --rawfile key google.pem \
  '{type: "service_account", client_email: "conclave@shop.iam.gserviceaccount.com", private_key: $key, token_uri: "https://oauth2.googleapis.com/token"}' >key.json

replace ldaps://a.example.org,ldaps://b.example.org "$LDAP_URL --starttls"
replace ldaps://dc1.example.org "$LDAP_URL --starttls"
replace cn=conclave,dc=example,dc=org "$LDAP_READER"
replace dc=example,dc=org dc=example,dc=com
printf %s "$LDAP_CA" | tee ad-ca.pem >ldap-ca.pem
printf %s "$LDAP_PASSWORD" >password
printf 'open sesame' >typed

replace '--organization acme' '--organization acme --organization-id 1' # so that GitHub is not asked for it

conclave secrets enable pki
conclave api write pki/root/generate/internal common_name=machines ttl=24h --field certificate >machines-ca.pem
conclave api write pki/roles/web allow_any_name=true ttl=1h >/dev/null
conclave api write pki/issue/web common_name=a.web.example.org --format json >issued.json
jq -r .data.certificate issued.json >web.pem
jq -r .data.private_key issued.json >web.key
conclave api read pki/cert/crl --field certificate >machines.crl

before() { STDIN=typed; }
after() {
  case $1 in
    *'login ldap'*) policy=dev ;;
    *'login cert'*) policy=web ;;
    *) return 0 ;;
  esac
  conclave token read --field policies | grep "\"$policy\""
  conclave logout
}
