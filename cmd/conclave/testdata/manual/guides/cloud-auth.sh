# needs: openssl
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=amazon -keyout amazon.key -out amazon.pem
