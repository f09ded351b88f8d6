# needs: oidc
replace https://builds.example.org "$OIDC_ISSUER"
