# needs: git
git init -q shop && cd shop
git remote add origin https://github.com/acme/shop.git
token=ghp_$(printf %s Zq3vR8nT1cXw5LmK9aBd 2FgH7jPs4YuE6oIr)
printf 'LOG_LEVEL=info\nGITHUB_TOKEN=%s\n' "$token" >app.env
git add app.env
git -c user.name=Ada -c user.email=ada@example.com commit -qm "Add the settings" --date 2026-12-21T12:00:00Z
token() {
  conclave policy write "$1" "$2" >&2
  conclave token create --policy "$1" --field token
}
admin=$CONCLAVE_TOKEN scanner=$(token scanner "$BLOCKS/hcl.1") maintainer=$(token maintainer "$BLOCKS/hcl.2")
before() {
  case $1 in
  'conclave scan'* | 'conclave api write'*) CONCLAVE_TOKEN=$scanner ;;
  'conclave report findings'*) CONCLAVE_TOKEN=$maintainer ;;
  *) CONCLAVE_TOKEN=$admin ;;
  esac
}
after() {
  case $1 in
  *'findings list'*)
    replace 3fa94c1b "$(grep -Eom1 '\b[0-9a-f]{12}\b' "$OUT")"
    ! conclave api write findings/report/git:github.com/acme/shop complete=false || fail 'a maintainer can report scans'
    ;;
  *'findings in-progress'*) grep curing "$OUT" ;;
  *'findings accept'*) grep 'accepted until' "$OUT" ;;
  *'findings summary'*) grep git:github.com/acme/shop "$OUT" && replace 3fa94c1b 3fa94c1b ;;
  'conclave api write'*)
    grep 3fa94c1b7d20e6a5 "$OUT"
    ! conclave report findings list || fail 'a scanner can read findings'
    ;;
  esac
}
