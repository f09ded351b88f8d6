# continued: guides/ssh-ca guides/ssh-hosts
# needs: ssh-keygen ssh-add
# The tests of ssh in internal/e2e/process log in at a real sshd.
program ssh 'ssh-add -L | ssh-keygen -L -f - | grep -Ex " +(ann|deploy)"'
admin=$CONCLAVE_TOKEN ann=$(user ann 'path "ssh/sign/*" { capabilities = ["update"] }')
ssh-keygen -q -N '' -t ed25519 -f id_ed25519
ssh-keygen -q -N '' -t ed25519 -f leaked
mkdir etc
replace /etc/ssh etc
before() {
  CONCLAVE_TOKEN=$admin
  case $1 in
  *web1.example.com* | 'conclave ssh sign'*) CONCLAVE_TOKEN=$ann ;;
  *--serial-number*) replace f3f04ac64204363 "$(conclave ssh sign deploy --public-key @id_ed25519.pub --field serial_number)" ;;
  *'issuer create'*) replace 7d793037a0760186 "$(conclave ssh issuer list | grep -Eo '^[0-9a-f]{16}')" ;;
  esac
}
after() {
  case $1 in
  *'issuer create'*) replace 5d41402abc4b2a76 "$(sed -n 's/^issuer_id *//p' "$OUT")" ;;
  'conclave agent'*) eventually ssh-keygen -Q -l -f etc/conclave.krl ;;
  esac
}
for command in 'ssh revoke' 'issuer delete'; do replace "$command" "$command --yes"; done # there is no terminal to ask on
