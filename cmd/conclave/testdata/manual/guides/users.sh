conclave project create shop
conclave auth enable oidc
printf swordfish >password
logs_in() { conclave login userpass "$1" password=@password --no-store; }
after() {
  case $1 in
    *'team list'*)
      grep bob@example.com "$OUT"
      for user in ann kiosk; do conclave write auth/userpass/users/$user password=@password; done
      ;;
    *'identity suspend'*) ! logs_in ann || fail 'a suspended user logs in' ;;
    *'identity resume'*) logs_in ann ;;
    *--disable-password-change*) [[ $(conclave read auth/userpass/users/kiosk --field disable_password_change) == true ]] ;;
  esac
}
