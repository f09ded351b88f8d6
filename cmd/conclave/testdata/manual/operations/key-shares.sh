# dev: --dir cluster
grep -Eo "conclave-share-[A-Za-z0-9_-]+" cluster/dev.json >shares
before() {
  case $1 in
  *'rekey --shares'* | *'gets a one-time password'*) head -1 shares >input ;;
  *'the others see'* | *'the last one'*) tail -n +2 shares >input ;;
  *--decode*) printf '%s\n' "$encoded" "$password" >input ;;
  esac
  STDIN=input
}
after() {
  case $1 in
  *'gets a one-time password'*) password=$(sed -n 's/^One-time password: *//p' "$OUT") ;;
  *'the last one'*) encoded=$(sed -n 's/^Encoded root token: *//p' "$OUT") ;;
  *--decode*) CONCLAVE_TOKEN=$(grep -Eo 'hvs\.[A-Za-z0-9]+' "$OUT") conclave operator members ;;
  esac
}
