# as-is: Leave it running, and paste the `export` lines into a second terminal.
# dev: --nodes 3
after() {
  case $1 in
    *'audit query'*) grep token/app "$OUT" ;;
  esac
}
