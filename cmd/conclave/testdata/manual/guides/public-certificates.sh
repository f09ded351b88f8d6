# needs: public-ca
printf %s "$EAB_KEY" >eab.key
printf %s "$TSIG_SECRET" >tsig.key
replace https://acme-v02.api.letsencrypt.org/directory "$ACME_DIRECTORY --eab-kid $EAB_ID --eab-key @eab.key"
replace ns1.example.com "$NAMESERVER --dns-resolver $NAMESERVER --propagation-delay 1s"
replace /run/haproxy/ ./
program ./server '[[ $TLS_KEY == *"PRIVATE KEY"* && $TLS_CERT == *CERTIFICATE* ]]'
program systemctl 'echo "$*" >reloaded'
after() {
  case $1 in
  *'certificate order'*) eventually conclave api read pki-external-ca/data/web/shop ;;
  'conclave agent'*) eventually grep 'reload haproxy' reloaded ;;
  *'certificate renew'*) eventually conclave api read pki-external-ca/data/web/shop version=2 ;;
  esac
}
replace 'certificate revoke' 'certificate revoke --yes' # there is no terminal to ask on
