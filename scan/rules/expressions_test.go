package rules_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/scan/rules"
)

func TestCodeInADocumentIsNoSecret(t *testing.T) {
	set, err := rules.Default()
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"secret_key=config.secret_key", "    secret_key=config.secret_key,", "SECRET_KEY = settings.DJANGO_SECRET_KEY",
		"  secretKey: this.props.secretKey,", "secret_key=minio.credentials.secretKey)", "secret_key = app.config.signing_value;",
		"secret_key=storage_secret_key,", "secret_key=s3Config.secretKey", "secret_key = load_secret_key(path)", "secret_key=settings[SIGNING]",
		"secret_key = vault.read_value()", "connect(password=cfg.db2.password)", "  api_key=settings.openai_key2,",
	} {
		for _, path := range []string{"README.md", "guide.rst", "notes.txt"} {
			if found := set.Find(path, "Example:\n\n"+line+"\n"); len(found) > 0 {
				t.Errorf("%s: the rule %s reports %s", path, found[0].Rule, line)
			}
		}
	}
}

func TestSecretsThatResembleCodeAreFound(t *testing.T) {
	set, err := rules.Default()
	if err != nil {
		t.Fatal(err)
	}
	for _, sample := range []string{
		"README.md secret_key=|correct.horse.battery|", "README.md secret_key=|Zq3vR8nT5w.Xy2LbKd9FhGj4M|",
		"README.md secret_key=|Winter2026.shop_key|", "README.md secret_key=|Tr0ub4dor_shop_key|", "README.md secret_key=|qzXvJkwPbqfZ.mxQjv_key|",
		`README.md secret_key="|harbour.lantern_key|"`, "README.md SECRET_KEY=|harbour7_lantern_key|", "README.md secret_key=|harbourLantern(blue)|",
		".env SECRET_KEY=|harbour.lantern_key|", "app.ini secret_key = |harbour.lantern_key|", "app.yml secret_key: |harbour7_lantern_key|",
		"README.md postgres://shop:|harbour7.lantern_key|@db.internal/shop",
	} {
		path, text, _ := strings.Cut(sample, " ")
		want := strings.Split(text, "|")[1]
		found := set.Find(path, strings.ReplaceAll(text, "|", "")+"\n")
		if len(found) != 1 || found[0].Secret != want {
			t.Errorf("%s: got %v", sample, found)
		}
	}
}
