# Functions for the script that TestManual makes of a page. manual_test.go describes what a set-up script may use.
set -eEo pipefail
trap '[[ $- != *e* ]] || echo "the set-up script failed at: $BASH_COMMAND" >&2' ERR
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT

_old=() _new=() _saved=' '

before() { :; }
after() { :; }

fail() {
  echo "failed: $*" >&2
  exit 1
}

replace() {
  local i
  for ((i = 0; i < ${#_old[@]}; i++)); do
    [[ ${_old[i]} != "$1" ]] || break
  done
  _old[i]=$1 _new[i]=$2
}

eventually() {
  local end=$((SECONDS + 60))
  until "$@" >"$RESULTS/eventually" 2>&1; do
    ((SECONDS < end)) || fail "$*: $(cat "$RESULTS/eventually")"
    sleep 0.05
  done
}

_become_administrator() {
  CONCLAVE_TOKEN=$(administrator)
  VAULT_TOKEN=$CONCLAVE_TOKEN
}

# _step NUMBER EXIT_CODE COMMAND OUTPUT
_step() {
  local _command=$3 _printed=$4 _code _i _file
  OUT=$RESULTS/$1.out STDIN=/dev/null
  before "$3"
  for ((_i = 0; _i < ${#_old[@]}; _i++)); do
    _command=${_command//"${_old[_i]}"/"${_new[_i]}"} _printed=${_printed//"${_old[_i]}"/"${_new[_i]}"}
  done
  if [[ -n $_printed && $_command =~ ^cat\ ([^\ ]+)(\ +#.*)?$ ]]; then
    _file=${BASH_REMATCH[1]/#\~/$HOME}
    if [[ ! -e $_file || $_saved == *" $_file "* ]]; then
      [[ $_file != /* || $_file == "$HOME"/* ]] || fail "$_file is outside the test's folder: replace its folder in the set-up script"
      mkdir -p "$(dirname "$_file")"
      printf %s "$_printed" >"$_file"
      _saved+="$_file "
    fi
  fi
  set +e
  eval "$_command" <"$STDIN" >"$OUT" 2>&1
  _code=$?
  set -e
  ((_code == $2)) || fail "exit code $_code, want $2: $_command"$'\n'"$(cat "$OUT")"
  printf %s "$_printed" >"$RESULTS/$1.printed"
  after "$3"
}

# program NAME SCRIPT
program() {
  local file=$1
  [[ $file == */* ]] || file=$RESULTS/bin/$1
  mkdir -p "${file%/*}"
  printf '#!/usr/bin/env bash\nset -e\n%s\n' "$2" >"$file"
  chmod +x "$file"
}
PATH=$RESULTS/bin:$PATH

# user NAME POLICY creates a userpass user, and prints a token of theirs.
user() {
  conclave policy write "$1" - <<<"$2" >&2
  conclave api write "auth/userpass/users/$1" password=correct-horse-battery token_policies="$1" >&2
  conclave api write "auth/userpass/login/$1" password=correct-horse-battery --field token
}

# approle NAME POLICY creates an AppRole whose role id is its name, and prints a secret id.
approle() {
  conclave api read sys/auth/approle >/dev/null 2>&1 || conclave auth enable approle >&2
  conclave policy write "$1" - <<<"$2" >&2
  conclave api write "auth/approle/role/$1" token_policies="$1" secret_id_ttl=90d >&2
  conclave api write "auth/approle/role/$1/role-id" role_id="$1" >&2
  conclave api write -f "auth/approle/role/$1/secret-id" --field secret_id
}
