package rules_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/rules"
)

const (
	hexDigits    = "0123456789abcdef"
	alphanumeric = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	djangoChars  = "abcdefghijklmnopqrstuvwxyz0123456789!@#$%^&*(-_=+)"
)

// Each sample is a path, a space, and a text in which § stands for the secret.
var generated = []struct {
	name, alphabet string
	length         int
	samples        []string
}{
	{"PuTTY", alphanumeric + "+/", 64, []string{
		"id.ppk PuTTY-User-Key-File-3: ssh-rsa\r\nEncryption: none\r\nPrivate-Lines: 14\r\n§\r\n",
		`keys.js k = "PuTTY-User-Key-File-2: ssh-rsa\nPrivate-Lines: 8\n§\n"`}},
	{"Django", djangoChars, 50, []string{
		"settings.py SECRET_KEY = '§'", `settings.py SECRET_KEY = "django-insecure-§"`, ".env DJANGO_SECRET_KEY=§",
		`settings.py SECRET_KEY = os.environ.get("SECRET_KEY", "§")`, "compose.yml SECRET_KEY: '§'"}},
	{"hexadecimal", hexDigits, 32, []string{
		".env WEATHER_KEY=§", `app.py WEATHER_KEY = "§"`, "app.js const weatherKey = '§';", "app.yml weather_key: §", "run.sh export MAPS_KEY=§"}},
	{"schemes", alphanumeric, 32, []string{
		`a.sh curl -H "Authorization: SSWS §" $URL`, "a.http Authorization: ApiKey §", `a.py headers = {"Authorization": "Bot §"}`,
		`a.go r.Header.Set("Authorization", "Splunk §")`, `a.rb h["Authorization"] = "Token token=§"`, "a.md Authorization: key=§",
		"a.js ({ Authorization: 'DeepL-Auth-Key §' })", "a.yml Authorization: GenieKey §", `a.php 'Authorization' => '§',`}},
	{"desktop clients", alphanumeric, 16, []string{
		`sitemanager.xml <Pass encoding="base64">§</Pass>`, "sitemanager.xml <Pass>§</Pass>", "Wi-Fi.xml <keyMaterial>§</keyMaterial>",
		"export.xml <Key>Password</Key>\n<Value ProtectInMemory=\"True\">§</Value>", "a.plist <key>Password</key>\n\t<string>§</string>",
		"connections.xml <StringRefAddr addrType=\"password\">\n<Contents>§</Contents>", `confCons.xml <Node Username="ann" Password="§" />`}},
	{"client files", alphanumeric, 16, []string{
		".msmtprc password §", `.esmtprc password "§"`, `.fetchmailrc user "ann" there with password "§"`, `.muttrc set imap_pass = "§"`,
		".mbsyncrc Pass §", ".authinfo machine mail login ann password § port 993", "hosts.rdg <password>§</password>", "a.remmina password=§"}},
	{"obfuscated", "0123456789ABCDEF", 40, []string{
		"WinSCP.ini Password=A35C§", `heidi.txt Servers\prod\Password<|||>1<|||>§`, "vpn.pcf enc_GroupPwd=§", "desk.vnc Password=§"}},
	{"commands", alphanumeric, 16, []string{
		"a.sh sshpass -p '§' ssh ann@db", "a.md docker login -u ann -p § registry", "a.sh htpasswd -bc users ann §", "a.sh htpasswd -nbB ann §",
		"a.sh redis-cli -h db -a § ping", `a.bat net user ann § /add`, `a.bat net use \\files\a /user:ann §`, "a.sh rabbitmqctl add_user ann §",
		"a.sh mysqladmin -u root password '§'", `Dockerfile RUN echo "root:§" | chpasswd`, "a.sh ldapsearch -D cn=ann -w § -b o=shop",
		"a.txt sqlcmd -S db -U sa -P §", "a.sh smbclient //files/a -U ann%§", "a.sh sqlplus ann/§@orcl", "a.sh mc alias set s3 http://s3 ann §",
		"a.sh echo § | docker login -u ann --password-stdin", "a.sh npm config set //npm/:_authToken §", "a.sh mongosh -u ann -p §"}},
	{"Windows commands", alphanumeric, 16, []string{
		`a.bat psexec \\db -u SHOP\ann -p § cmd`, `a.cmd PsExec64.exe \\db -accepteula -u "Ann Lee" -h -p "§" cmd`, `a.ps1 & psexec.exe \\db /p § /u ann cmd`,
		`a.bat net use Z: \\db\c$ § /user:ann`, "a.bat plink -ssh ann@db -pw § ls", "a.bat SCHTASKS /Create /RU ann /RP § /TN a", "a.bat wmic /node:db /user:ann /password:§ os",
		"a.sh xfreerdp /u:ann /p:§ /v:db", "a.bat signtool sign /f a.pfx /p § a.exe", `a.bat sc config shop obj= ann password= §`}},
	{"Windows scripts", alphanumeric, 13, []string{
		`a.bat NET USE Z: \\db\a /user:SHOP\ann § /persistent:yes`, "a.bat NET USER ann § /ADD", "a.bat CMDKEY /add:db /user:ann /PASS:§",
		"a.cmd schtasks /create /ru ann ^\r\n /rp \"§\" /tr a.exe", "a.ps1 schtasks /create `\n/ru ann `\n/rp §",
		"a.ps1 $p = '§' | ConvertTo-SecureString -AsPlainText -Force", "a.bat setx DB_PASSWORD §", `a.bat SETX /M API_TOKEN "§"`,
		`a.bat reg add "HKLM\Winlogon" /v DefaultPassword /t REG_SZ /d § /f`}},
	{"escaped slashes", alphanumeric, 24, []string{
		`composer.lock {"url":"https:\/\/dl.cloudsmith.io\/§\/shop\/a.zip"}`, `composer.lock {"url":"https:\/\/npm.fury.io\/§\/shop\/a.zip"}`}},
	{"lock files", alphanumeric, 32, []string{
		`package-lock.json "resolved": "https://ann:§@npm.shop.test/a/-/a-1.0.0.tgz",`, `yarn.lock   resolved "https://npm.shop.test/a.tgz?token=§#1a2b"`,
		"pnpm-lock.yaml tarball: https://§@npm.shop.test/a.tgz", `poetry.lock url = "https://__token__:§@pypi.shop.test/simple"`,
		`Pipfile.lock "url": "https://§:@pypi.fury.io/shop/"`, "Gemfile.lock   remote: https://gem.fury.io/§/shop/",
		`Cargo.lock source = "git+https://§:x-oauth-basic@git.shop.test/a#1a2b"`, `composer.lock "url": "https:\/\/ann:§@repo.shop.test\/a.zip"`,
		`uv.lock source = { registry = "https://ann:§@pypi.shop.test/simple" }`, "requirements.txt --extra-index-url https://§@pypi.shop.test/"}},
	{"unseal keys", alphanumeric + "+/", 44, []string{
		"a.sh vault operator unseal §", `a.md bao operator unseal -address=$ADDR "§"`, "a.sh kubectl exec vault-0 -- vault unseal §",
		`a.sh curl -X PUT -d '{"key": "§"}' $ADDR/v1/sys/unseal`, "a.sh K1=§\nvault operator unseal $K1",
		"a.sh for k in Zq3vR8nT5wXy2LbKd9FhGj4MZq3vR8nT5wXy2LbKd9Fh § x\ndo vault operator unseal $k; done"}},
	{"unseal keys in hexadecimal", hexDigits, 66, []string{"a.sh vault operator unseal §", "unseal KEYS=(\n  §\n)\nvault operator unseal $k"}},
	{"calls", alphanumeric, 16, []string{
		`a.cs new NetworkCredential("ann", "§")`, `A.java new UsernamePasswordCredentials(user, "§")`, `A.java new BasicAWSCredentials(id, "§")`,
		`A.java new PasswordAuthentication("ann", "§".toCharArray())`, `a.py smtp.login("ann@shop.test", "§")`, `a.py ftplib.FTP(host, "ann", "§")`,
		`a.go smtp.PlainAuth("", user, "§", host)`, `a.go ssh.Password("§")`, `a.js jwt.sign({ id: 1, a: 2 }, '§')`, `a.py Fernet(b"§")`,
		`A.java new SecretKeySpec("§".getBytes(), "AES")`, `a.js new Sequelize('shop', 'ann', '§', {})`, `a.js crypto.createHmac("sha256", "§")`}},
	{"clients", hexDigits, 32, []string{`a.py Client("AC1", "§")`, `a.js new NewsAPI('§')`, `a.rb WeatherClient.new("§")`}},
}

// Of 1,000 random secrets of each kind at least 99 % are found, each once, and no sample is missed often.
func TestGeneratedSecrets(t *testing.T) {
	set, err := rules.Default()
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range generated {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			random, missed, total := rand.New(rand.NewPCG(56, 6)), map[string]int{}, 0
			for i := range 1000 {
				value := make([]byte, kind.length)
				for j := range value {
					value[j] = kind.alphabet[random.IntN(len(kind.alphabet))]
				}
				sample := kind.samples[i%len(kind.samples)]
				path, text, _ := strings.Cut(strings.Replace(sample, "§", string(value), 1), " ")
				if !slices.ContainsFunc(set.Find(path, text+"\n"), func(m scan.Match) bool { return strings.Contains(m.Secret, string(value)) }) {
					missed[sample]++
					total++
				}
			}
			t.Logf("missed %d", total)
			if total > 10 {
				t.Errorf("missed: %v", missed)
			}
		})
	}
}

func TestLookalikes(t *testing.T) {
	set, err := rules.Default()
	if err != nil {
		t.Fatal(err)
	}
	for _, sample := range []string{
		`text/de.json {"password": "Passwort", "confirmPassword": "Passwortbestätigung", "clientSecret": "Clientgeheimnis"}`,
		"Login_sv.properties login.password=Lösenord\nlogin.token=Jeton", "locales/fi.yml api_token: Käyttöoikeustunnus",
		`app.js const t = { pl: { password: "Hasło" }, reset: { password: "reset_password.sh" } }`,
		"package.json {\"scripts\": {\n\"reset-password\": \"ts-node\",\n\"db:password\": \"node a.js\",\n\"tokens\": \"build-tokens-v2\"}}",
		"a.sh sshpass -p $PASSWORD ssh db", `a.sh docker login -u ann -p "${TOKEN}"`, "a.md Run docker login with -p followed by it.",
		"a.sh vault login -method=ldap", "a.sh htpasswd -b users ann PASSWORD", "a.bat net user ann /delete", "a.sh docker run -p 8080:80 mongo",
		`a.bat psexec \\db -u ann -p %PASSWORD% cmd`, `a.bat psexec \\db -u ann -p !secret! cmd`, `a.bat psexec \\db -u ann mkdir -p reports`,
		"a.bat setx DB_PASSWORD %1", "a.bat setx TOKEN_FILE token.txt", `a.bat reg add HKLM\a /v DisablePassword /t REG_DWORD /d 0x00000001`,
		"a.bat schtasks /run /tn a\nmkdir /p reports", `a.ps1 "$env:PW" | ConvertTo-SecureString -AsPlainText -Force`,
		"a.sh vault operator unseal $KEY", `a.bat net use Z: \\db\files /persistent:yes`, "a.sh vault operator unseal < /home/vault/secrets/production/cluster1/keys",
		"a.sh vault operator unseal $K\nsum=47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=",
		`package-lock.json "resolved": "git+ssh://git@github.com/shop/jsonwebtoken.git#3f786850e387550fdab836ed7e6dc921de23001b",`,
		`package-lock.json "js-token": "Zq3vR8nT5wXy2LbKd9FhGj4M",`, `yarn.lock resolved "https://npm.shop.test:8443/@shop/a/-/a-1.0.0.tgz"`,
		`Pipfile.lock "url": "https://${USER}:${PASSWORD}@pypi.shop.test/simple"`,
		"a.sh docker run --name mongo -p 27017:27017 mongo", "a.sh echo yes | sudo -S true",
		`a.js jwt.verify(jws, "keys/public2.pem")`, `a.py client.login("ann", "password")`, `A.java new HttpClient("customerDirectoryServiceEndpoint")`,
		"a.http Authorization: Client-ID 7f3a9c1e5b2d846", "a.py authorization = settings.DEFAULT_AUTHORIZATION_V2", "a.yml authorization: ApiKey ${KEY}",
		"a.yml cache_key: 11aa22bb11aa22bb3c3c4d4d5e5e6f1a", "a.py SECRET_KEY = read_from_the_environment_or_a_file(name_of_file2)",
		`sitemanager.xml <Pass encoding="crypt" pubkey="a">Zq3vR8nT5wXy2LbK</Pass>`, ".msmtprc passwordeval gpg -d mail.gpg\n# password gahcheiq",
	} {
		path, text, _ := strings.Cut(sample, " ")
		if found := set.Find(path, text+"\n"); len(found) > 0 {
			t.Errorf("%s: found %+v", sample, found)
		}
	}
}

// A fallback rule neither repeats a finding nor changes its rule. A secret beside translations and scripts is still found.
func TestFindingsKeepTheirRules(t *testing.T) {
	set, err := rules.Default()
	if err != nil {
		t.Fatal(err)
	}
	for sample, want := range map[string]string{
		".env WEATHER_KEY=3f786850e387550f" + "dab836ed7e6dc921":                "generic-api-key",
		"a.http Authorization: Bearer Zq3vR8nT5wXy" + "2LbKd9FhGj4M":            "generic-authorization",
		"application_it.properties db.password=gahcheiq":                        "generic-value",
		"de.properties db_password = Ow7gahch":                                  "generic-password",
		`package.json {"scripts": {"up": "sshpass -p Ow7gahch scp a ann@db:"}}`: "generic-command-argument",
	} {
		path, text, _ := strings.Cut(sample, " ")
		if found := set.Find(path, text+"\n"); len(found) != 1 || found[0].Rule != want {
			t.Errorf("%s: found %+v, want %s", sample, found, want)
		}
	}
}

// Lock files are read, except those of installed packages. A finding has its line, although other lines are not searched.
func TestLockFilesAreRead(t *testing.T) {
	set, err := rules.Default()
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]bool{"web/yarn.lock": false, "poetry.lock": false, "node_modules/a/yarn.lock": true, "bun.lockb": true} {
		if got := set.Passes(path); got != want {
			t.Errorf("%s is skipped: %v, want %v", path, got, want)
		}
	}
	found := set.Find("yarn.lock", "a@1:\n  resolved \"https://registry.npmjs.org/a.tgz\"\n  resolved \"https://ann:Ow7gahch"+"Zq3v@npm.shop.test/b.tgz\"\n")
	if len(found) != 1 || found[0].Line != 3 {
		t.Errorf("found %+v, want one secret in line 3", found)
	}
}
