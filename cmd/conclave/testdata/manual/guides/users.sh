conclave project create shop
conclave auth enable oidc
printf correct-horse-battery >password
logs_in() { conclave login userpass "$1" password=@password --no-store; }
after() {
  case $1 in
    *'user search'*)
      grep bob@example.com "$OUT"
      for user in ann kiosk; do conclave api write auth/userpass/users/$user password=@password; done
      ;;
    *'user suspend '*) ! logs_in ann || fail 'a suspended user logs in' ;;
    *'user resume'*) logs_in ann ;;
    *--disable-password-change*) [[ $(conclave api read auth/userpass/users/kiosk --field disable_password_change) == true ]] ;;
  esac
}
