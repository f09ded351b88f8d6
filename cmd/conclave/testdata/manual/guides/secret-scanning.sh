# needs: git ssh-keygen python3
git init -q shop && cd shop
git remote add origin https://github.com/acme/shop.git
token=ghp_$(printf %s Zq3vR8nT1cXw5LmK9aBd 2FgH7jPs4YuE6oIr)
printf 'LOG_LEVEL=info\nGITHUB_TOKEN=%s\n' "$token" >app.env
git add app.env
git -c user.name=Ada -c user.email=ada@example.com commit -qm "Add the settings" --date 2026-12-21T12:00:00Z
conclave kv put app/github token="$token"

# The other sources have no secret.
mkdir -p ~/clean && cd ~/clean
mkdir -p exports jobs collected/web1/home/ann/.ssh ~/src/shop image
echo 'step 1: ok' | tee jobs/log >image/1.log
python3 -m zipfile -c logs_123.zip image/1.log
echo '{"version": 4, "resources": []}' >terraform.tfstate
echo '{"Functions": []}' >exports/functions.json
ssh-keygen -q -N '' -t ed25519 -C ann -f ~/key
cp ~/key.pub collected/web1/home/ann/.ssh/authorized_keys
tar -C image -cf image/layer.tar 1.log
echo '{"rootfs": {"type": "layers", "diff_ids": []}}' >image/config.json
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' >image/manifest.json
tar -C image -cf shop.tar manifest.json config.json layer.tar
program gh 'echo "step 1: ok"'
program terraform 'echo "{\"format_version\": \"1.2\", \"planned_values\": {}}"'
program aws 'cat exports/functions.json'
replace /var/lib/jenkins/jobs jobs
cd ~/shop
before() { [[ $1 != 'conclave scan image'* ]] || cd ~/clean; }
replace '--adopt --into' '--adopt --yes --into' # there is no terminal to ask on
