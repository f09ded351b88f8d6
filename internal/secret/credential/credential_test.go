package credential

import (
	"strings"
	"testing"
)

func TestFind(t *testing.T) {
	for _, c := range []struct{ field, value, want string }{
		{"STRIPE_KEY", "sk", "STRIPE_KEY=sk"},
		{"mailgunKey2", "k", "mailgunKey2=k"},
		{"key", "k", "key=k"},
		{"password", "p\r\n", "password=p"},
		{"password", "", ""},
		{"LOG_LEVEL", "debug", ""},
		{"MONKEY", "x", ""},
		{"SSH_PUBLIC_KEY", "x", ""},
		{"STRIPE_PUBLISHABLE_KEY", "x", ""},
		{"partitionKey", "x", ""},
		{"KEY_ID", "x", ""},
		{"VERIFY_KEY", "true", ""},
		{"u", "postgres://app:p%21@db:5432/shop", "u=p!"},
		{"u", "redis://:p@ss@cache", "u=p@ss"},
		{"u", "postgres://me@server:p@db", "u=p"},
		{"u", "amqp://app:a/b@mq", "u=a/b"},
		{"u", "amqp://a:p@mq1,amqp://a:q@mq2", "u=p u=q"},
		{"u", "https://example.com:8443/@ann", ""},
		{"u", "ssh://git@example.com:22/repo", ""},
		{"u", "jdbc:mysql://db/shop?user=app&password=p&ssl=1", "u=p"},
		{"u", "app:p@tcp(db:3306)/shop", "u=p"},
		{"dsn", "host=db password='p q'", "dsn=p q"},
		{"u", "Password=p;Server=db", "u=p"},
		{"db", `{"users": [{"name": "a", "password": 12}]}`, "db.users.0.password=12"},
		{"value", "\ufeff# app\r\nLOG_LEVEL=info\r\nexport API_KEY=\"k\" # live\r\n", "value.API_KEY=k"},
		{"value", "YQ==\nZA==", "value=YQ==\nZA=="},
		{"value", "YWJj\nZGE=", "value=YWJj\nZGE="},
		{"value", "API_KEY=old\nAPI_KEY='k\nl'", "value.API_KEY=k\nl"},
		{"value", "YWJj\nZA==", "value=YWJj\nZA=="},
		{"pem", "x PRIVATE KEY-----\n", "pem=x PRIVATE KEY-----"},
	} {
		var got []string
		for _, v := range Find(map[string][]byte{c.field: []byte(c.value)}) {
			got = append(got, v.Name+"="+v.Text)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s = %q: got %q, want %q", c.field, c.value, got, c.want)
		}
	}
}

func TestAReferenceIsNoCredential(t *testing.T) {
	const ref = "{{conclave:shop/shared/db#password}}"
	all := Split(map[string][]byte{"DB": []byte("postgres://app:" + ref + "@db/shop"), "PASSWORD": []byte(ref), "URL": []byte("https://app:own@" + ref)})
	if len(all) != 1 || all[0].Field != "URL" || all[0].Text != "own" {
		t.Errorf("got %+v", all)
	}
}
