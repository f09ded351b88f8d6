# needs: aws-account
printf %s "$MOTO_SECRET" >secret.txt
replace AKIAEXAMPLE "$MOTO_KEY_ID --iam-endpoint $MOTO_URL --sts-endpoint $MOTO_URL"
program terraform 'test -n "$AWS_SESSION_TOKEN"'
program aws 'test -n "$AWS_SESSION_TOKEN"'
program ./mailer 'test -n "$AWS_SECRET_ACCESS_KEY"'
replace rotate-root 'rotate-root --yes' # there is no terminal to ask on
replace 'rotation rotate' 'rotation rotate --yes'
