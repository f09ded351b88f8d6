# needs: active-directory
printf %s "$AD_PASSWORD" >password.txt
replace ldaps://dc.example.com "$AD_URL --starttls"
replace conclave@example.com "$AD_ADMIN"
replace dc=example,dc=com "$AD_BASE"
program ./backup 'test "$LDAP_USERNAME" = svc-backup -a -n "$LDAP_PASSWORD"'
replace rotate-root 'rotate-root --yes' # there is no terminal to ask on
replace 'rotation rotate' 'rotation rotate --yes'
