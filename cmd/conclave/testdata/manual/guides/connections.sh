# needs: provider jq
replace '--type aws' "--type aws --url $PROVIDER_URL/iam"
replace '--type github' "--type github --url $PROVIDER_URL/github"
replace AKIAEXAMPLE "$(jq -r .access_key_id <<<"$AWS_CONNECTION")"
jq -j .secret_access_key <<<"$AWS_CONNECTION" >secret.txt
printf %s "$GITHUB_APP_KEY" >app.pem
