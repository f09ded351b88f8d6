# needs: free-addresses age age-keygen
read -ra free <<<"$ADDRESSES"
export CONCLAVE_HTTP_ADDRESS=off
unset CONCLAVE_TOKEN
i=0
for address in 10.0.0.{1,2}:{8210,8201,8202}; do replace "$address" "${free[i++]}"; done
replace ,10.0.0.3:8210 ''
replace /var/lib/conclave first
for n in 1 2 3 4 5; do age-keygen -o $n.key; done
replace '--holder ann=age1… --holder bob=age1…' "$(for n in 1 2 3 4 5; do printf -- '--holder %s ' "$n=$(age-keygen -y $n.key)"; done)"
is_sealed() { conclave status "$@" || (($? == 2)); }
before() {
  case $1 in
  'conclave operator init'*) eventually is_sealed ;;
  'conclave operator unseal --all'*) eventually joined && STDIN=shares ;;
  'conclave operator unseal'*) STDIN=shares ;;
  *CONCLAVE_JOIN_TOKEN*) replace /var/lib/conclave second ;;
  *--check*)
    kill $(jobs -p) && wait
    sed -e 's,/var/lib/conclave,first,' -e "s/10.0.0.1:8210/${free[0]}/; s/10.0.0.1:8201/${free[1]}/; s/10.0.0.1:8202/${free[2]}/; s/10.0.0.1:8200/${free[6]}/" "$BLOCKS/hcl.1" >node.hcl
    replace /etc/conclave/node.hcl node.hcl
    ;;
  esac
}
joined() { [[ $(CONCLAVE_TOKEN=$root conclave operator members) == *"${free[3]}"* ]] && is_sealed --address "${free[3]}"; }
after() {
  case $1 in
  'conclave operator init'*)
    root=$(grep -Eo 'hvs\.[A-Za-z0-9]+' "$OUT")
    replace CONCLAVE_TOKEN=… "CONCLAVE_TOKEN=$root"
    for n in 1 2 3; do age -d -i $n.key key-shares/$n.share && echo; done | grep . >shares
    ;;
  *'operator join-token'*) replace cvj_… "$(grep -Eom1 'cvj_[A-Za-z0-9_-]+' "$OUT")" ;;
  *'node.hcl &') eventually is_sealed ;;
  esac
}
