# dev: --nodes 3
after() {
  case $1 in
    *'audit query'*) grep token/app "$OUT" ;;
  esac
}
