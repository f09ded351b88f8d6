package fields

import (
	"bufio"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/scan"
)

// Names of secrets are distinguished from names that only mention them.
func TestIsSecret(t *testing.T) {
	for name := range strings.FieldsSeq(`password dbPassword DB_PASSWORD PGPASSWORD mysql_root_password MYSQL_PWD DB_PASS api_key apiKey APIKey APIKEY
		client_secret ClientSecret AWS_SECRET_ACCESS_KEY secret_key_base token GITHUB_TOKEN ghToken accessToken _authToken private_key private_key_pem
		primary_access_key connection_string ses_smtp_password_v4 credentials tls.key server-key.pem signingKey storageAccountKey passphrase
		requirepass_password password2 ansible_become_pass slack_webhook_url db.password //registry.npmjs.org/:_authToken SAS JWT role_secret_id`) {
		if !IsSecret(name) {
			t.Errorf("%s is not taken for a secret", name)
		}
	}
	for name := range strings.FieldsSeq(
		`name user username password_length password_policy secret_name secretName secret_arn token_url token_endpoint access_key_id
		key_name key public_key ssh_public_key max_tokens token_ttl TokenExpiry secretRef kms_key_id monkey passenger compass bypass tokenizer
		require_password manage_master_user_password_enabled credentials_file update_password adminPasswordKey passwordVariable token-style imagePullSecret reset_password_title PATH author authority password_updated prompt_tokens imagePullSecrets_name`) {
		if IsSecret(name) {
			t.Errorf("%s is taken for a secret", name)
		}
	}
}

// Secret values are distinguished from placeholders.
func TestIsValue(t *testing.T) {
	for _, value := range []string{"hunter2", "root", "p@$$word with blanks", "$ecret!", "12345678", "correct horse battery staple",
		"Zm9v/YmFy+==", "postgres://app:pw@db/x", "-----BEGIN PRIVATE KEY-----\nMII"} {
		if !isValue("password", value, false) {
			t.Errorf("%q is no value", value)
		}
	}
	for _, value := range []string{"", " ", "abc", "null", "true", "xxxxxx", "********", "changeme", "CHANGE_ME", "<password>",
		"your-password-here", "REDACTED", "(sensitive value)",
		"${var.password}", "$DB_PASSWORD", "{{ .Values.password }}", "$(PASSWORD)", "%PASSWORD%", "((password))", "var.password",
		"arn:aws:secretsmanager:eu-west-1:1:secret:x",
		"{{resolve:secretsmanager:x}}", "@Microsoft.KeyVault(SecretUri=https://x)", "/run/secrets/db", "secret/app/db#password",
		"app/db#password", "https://example.com/token", "ENC[AES256_GCM,data:x]",
		"Must have at least eight letters", "op://vault/item/field", "AKIAIOSFODNN7EXAMPLE",
		"5a29****************06d1", "请确认你的标识信息", "SHOP_GITHUB_TOKEN", "/path/to/private/key", "optional; leave empty if not used.",
		"ann:ssh-rsa AAAAB3Nza ann@shop", "secret/data/shop/db password | DB_PASSWORD ;\nsecret/data/shop/api token | TOKEN"} {
		if isValue("password", value, false) {
			t.Errorf("%q is a value", value)
		}
	}
	for _, name := range []string{"azureCredentialSecret", "tls-secret", "secrets"} {
		if isValue(name, "shop-tls:cluster-x7d2f", false) || !isValue(name, "Xk9fj2mmPq", false) {
			t.Errorf("%s: the name of an object is taken for a secret, or a secret for such a name", name)
		}
	}
	if isValue("max_things_token", "4096", false) || !isValue("password", "$ecret", true) || isValue("password", "$ecret", false) {
		t.Error("numbers, or values that look like references, are judged wrongly")
	}
}

// secrets lists what a Search finds, as "line:column names = value".
type secrets struct{ lines []string }

func (s *secrets) Text(t scan.Text) error {
	for _, m := range t.Found {
		if m.Harmless {
			continue
		}
		s.lines = append(s.lines, fmt.Sprintf("%d:%d %s = %s", t.Place.Line, t.Place.Column, t.Place.Origin, m.Secret))
	}
	return nil
}
func (s *secrets) Skip(string, string) {}
func (s *secrets) Read(int)            {}

// Values are found with the line and column at which an editor shows them, in every format, and what cannot be read
// does not hide the rest.
func TestPlaces(t *testing.T) {
	for _, test := range []struct{ title, name, text, want, wrong string }{
		{"JSON", "a.json", "{\"db\": {\"user\": \"x\",\n  \"password\": \"hunt\\u0065r2\"}}", "2:16 db.password = hunter2", ""},
		{"a mark, and Windows", "a.json", "\ufeff{\r\n\"password\":\r\n \"hunter2\"}", "3:3 password = hunter2", ""},
		{"JSON lines", "a.json", "{\"password\": \"hunter2\"}\n{\"password\": 12345678}\n", "1:15 password = hunter2\n2:14 password = 12345678", ""},
		{"a pair", "a.json", `[{"name": "DB_PASSWORD", "value": "hunter2"}, {"name": "USER", "value": "hunter3"}]`, "1:36 DB_PASSWORD = hunter2", ""},
		{"JSON that was cut off", "a.json", "{\"resources\": [{\"password\": \"hunter2\"},\n{\"password\": \"hunter3\", \"x\": ",
			"1:30 resources.password = hunter2\n2:15 resources.password = hunter3", "line 2: the file ends in the middle of a value"},
		{"JSON in JSON", "a.json", "{\n\"config\": \"{\\\"password\\\": \\\"hunter2\\\"}\"}", "2:12 config.password = hunter2", ""},
		{"comments", "a.json", "{ // why\n \"password\": \"hunter2\", }", "2:15 password = hunter2", ""},
		{"YAML", "a.yaml", "é: {password: hunter2}\nb:\n- token: 'hunter3'\n", "1:16 é.password = hunter2\n3:11 b.token = hunter3", ""},
		{"several documents", "a.yaml", "password: hunter2\n---\n# none\n---\r\npassword: hunter3\r\n", "1:11 password = hunter2\n5:11 password = hunter3", ""},
		{"a broken document", "a.yaml", "password: hunter2\n---\na: [\npassword: hunter3\n---\npassword: hunter4\n",
			"1:11 password = hunter2\n4:11 password = hunter3\n6:11 password = hunter4", "line 3: did not find expected ',' or ']'"},
		{"an alias", "a.yaml", "x: &a hunter2\npassword: *a\n", "1:7 password = hunter2", ""},
		{"an alias of nothing", "a.yaml", "password: *hunter2\n", "1:11 password = *hunter2", "line 1: a value starts with *, but no such anchor exists"},
		{"tags", "a.yaml", "password: !vault |\n  $ANSIBLE_VAULT;1.1\n  6162\ntoken: !Ref Token\nsecret: !unsafe hunter2\n", "5:17 secret = hunter2", ""},
		{"a template", "a.yaml", "{{- if .Values.x }}\npassword: {{ .Values.password | quote }}\ntoken: hunter2\n{{- end }}\n", "3:8 token = hunter2", ""},
		{"a template that makes lines", "a.yaml", "labels: {{ include \"x\" . | nindent 2 }}\n  app: x\npassword: hunter2\n", "3:11 password = hunter2", ""},
		{"what Maven puts in", "a.yaml", "version: @project.version@\npassword: @db.password@\ntoken: hunter2\n", "3:8 token = hunter2", ""},
		{"defaults of variables", "a.yaml", "db_password: ${DB_PASSWORD:-hunter2}\ntoken: \"${app.token:hunter3}\"\napi_token: " +
			"${T:?must be set}\npg_password: ${PG:-postgres}\n", "1:29 db_password = hunter2\n2:21 token = hunter3", ""},
		{"lines in Terraform", "a.tf", "x \"y\" {\n  values = [<<-EOT\n    password: hunter2\n  EOT\n  ]\n}\n", "3:11 x.y.values.password = hunter2", ""},
		{"a change", "a.txt", "  ~ auth_token = \"hunter2\" -> \"hunter3\"\n", "1:19 auth_token = hunter2\n1:32 auth_token = hunter3", ""},
		{"a file in a value", "a.yaml", "app.properties: |\n  user=x\n\n  db.password=hunter2\n", "4:15 app.properties.db.password = hunter2", ""},
		{"a key in YAML", "a.yaml", "tls.key: |\n  -----BEGIN PRIVATE KEY-----\n  MII\n", "2:3 tls.key = -----BEGIN PRIVATE KEY-----\nMII", ""},
		{"settings", "x.env", "USER=x\nexport DB_PASSWORD='hunter2'\nAPI_KEY = \"hunter3\"\r\n", "2:21 DB_PASSWORD = hunter2\n3:12 API_KEY = hunter3", ""},
		{"settings of tools", "x.sh", "aws configure set aws_secret_access_key hunter2\ncurl -H 'Private-Token: hunter3' https://x\n",
			"1:41 password = hunter2\n2:25 Private-Token = hunter3", ""},
		{"commands", "x.sh", "mysql -u root -phunter2 x\ndeploy --token hunter3 && PGPASSWORD=hunter4 psql\n",
			"1:17 password = hunter2\n2:38 PGPASSWORD = hunter4\n2:16 token = hunter3", ""},
	} {
		t.Run(test.title, func(t *testing.T) {
			found := &secrets{}
			search := Search{Out: found, Place: scan.Place{Path: test.name}}
			text := bufio.NewReader(strings.NewReader(test.text))
			err := Read(text, FormatOf(test.name, text), func(names []string, n *Node) error { return search.In(n, names...) })
			if got := strings.Join(found.lines, "\n"); got != test.want {
				t.Errorf("got\n%s\nwant\n%s", got, test.want)
			}
			var wrong *Error
			if got := fmt.Sprint(err); err != nil && (!errors.As(err, &wrong) || got != test.wrong) || err == nil && test.wrong != "" {
				t.Errorf("the error is %v, want %q", err, test.wrong)
			}
		})
	}
}
