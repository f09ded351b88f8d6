# needs: go-module syslog-collector age age-keygen oathtool jq
# Each machine is a folder with a loopback address. ssh and systemctl are stand-ins, the collector has no TLS, and the public URL is one node's.
unset "${!CONCLAVE_@}" "${!VAULT_@}"
net=127.$((FREE_PORT / 256)).$((FREE_PORT % 256)).
export no_proxy=127.0.0.0/8
replace 'network  = "10.0.0.0/24"' ''
replace 10.0.0. "$net"
replace secrets.example.com "${net}2"
replace /var/lib/conclave data
replace /etc/conclave/ ./
replace '-g conclave ' ''
replace /mnt/backups "$PWD/backups"
replace tls://logs.example.com:6514 "tcp://$COLLECTOR"
replace logs.example.com:6514 "$COLLECTOR --protocol tcp"
replace 'conclave user accept' accept
mkdir backups
cp "$BLOCKS/go.1" main.go
for name in ann bob cat dan eve; do age-keygen -o $name.key && age-keygen -y $name.key >$name.pub; done

program ssh 'mkdir -p "$HOME/$1"; cd "$HOME/$1"; exec env -i PATH="$PATH" HOME="$PWD" bash -c "${*:2}"'
program sudo 'exec "$@"'
program systemctl 'at=${PWD##*/}
case $1 in
kill) kill -KILL "$(<pid)"; rm pid ;;
enable | start)
  conclave server --config node.hcl --node-name "node${at##*.}" --api-address $at:8210 --http-address $at:8200 \
    --peer-address $at:8201 --gossip-address $at:8202 >>log 2>&1 </dev/null &
  echo $! >pid ;;
esac'
trap 'kill -KILL $(cat "$HOME"/*/pid) $(jobs -p) 2>/dev/null || true' EXIT
go() { [[ $1 == mod ]] || command go -C "$MODULE" build -o "$PWD/app" "$PWD/main.go"; }

# accept answers the prompts, as a person with an authenticator app would.
accept() {
  echo 'granite walrus pillow orbit' >password
  mkfifo code
  conclave user accept @link --password @password --code @code >enrolment 2>&1 &
  eventually grep -E '[A-Z2-7]{32}' enrolment
  oathtool --totp --base32 "$(grep -Eom1 '[A-Z2-7]{32}' enrolment)" >code
  wait $! || fail "$(<enrolment)"
}
members() { [[ $(conclave operator members --format json | jq "[.members[] | select($1)] | length") == 5 ]]; }
is_sealed() { conclave status "$@" || (($? == 2)); }
before() {
  case $1 in
  *'>ca.pem') eventually test -s "${net}1/data/ca.pem" ;;
  'conclave operator init'*) eventually is_sealed ;;
  'conclave operator members') if [[ -e app ]]; then eventually members .voter; else eventually members .alive; fi ;;
  *'systemctl kill'*) eventually grep 'read 5' app.log ;;
  esac
}
after() {
  case $1 in
  'conclave user invite'*) grep -Eom1 'https://[^ ]+#[^ ]+' "$OUT" >link ;;
  *eve.share*) [[ $(grep -c 'is unsealed' "$OUT") == 5 ]] || fail "$(<"$OUT")" ;;
  'conclave token revoke'*) ! conclave whoami --token-file <(age -d -i ann.key key-shares/ann.root-token) || fail 'the root token works' ;;
  'conclave operator security')
    conclave audit query --event seal.unseal >unsealed
    [[ $(grep -c 'share 3: cat; share 4: dan; share 5: eve' unsealed) == 4 ]] && grep 'node1; share 1: ann; share 2: bob' unsealed || fail "$(<unsealed)"
    ;;
  'wait '*) [[ $(grep -Ec '^wrote ([0-9]+), read \1$' app.log) == 100 ]] || fail "$(<app.log)" ;;
  *'systemctl start'*)
    for n in 1 2; do eventually is_sealed --address "$net$n:8210"; done
    CONCLAVE_ADDR=${net}3:8210 conclave operator security >checked 2>&1 && fail "$(<checked)"
    [[ $? == 11 ]] && grep 'warning: .*not checked' checked || fail "$(<checked)"
    for name in bob dan eve; do age -d -i $name.key key-shares/$name.share | conclave operator unseal --all; done
    eventually members '.alive and (.sealed | not)'
    ;;
  esac
}
