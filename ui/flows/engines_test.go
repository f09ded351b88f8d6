//go:build unix

package flows

import (
	"encoding/base64"
	"fmt"
	"testing"
)

// markupName contains markup and a bidirectional override.
const markupName = "<img src=x>\u202eevil"

// Engines and auth methods without their own view work through the generic one, which shows no secret unless asked.
func TestDefaultView(t *testing.T) {
	w := newWorld(t)
	w.write("sys/mounts/plain", object{"type": "kv", "options": object{"version": "1"}})
	w.write("sys/mounts/ciphers", object{"type": "transit"})
	w.write("plain/app/mail", object{"password": "canary-1", "port": 25, "old": "canary-2", markupName: "canary-3"})
	w.user("dora", `path "plain/*" { capabilities = ["create", "read", "update", "delete", "list"] }
		path "ciphers/keys/orders" { capabilities = ["read", "update"] }
		path "ciphers/decrypt/orders" { capabilities = ["update"] }
		path "auth/userpass/users/dora-2" { capabilities = ["read", "update"] }`)
	w.write("auth/userpass/users/dora-2", object{"password": password, "token_policies": "a,b", "token_ttl": "90m"})
	tab := w.person("dora")
	tab.Go(w.origin + "/ui/engines/")
	tab.Click("plain/")
	tab.Click("app/")
	tab.Check("engine-list")
	tab.Click("mail")
	tab.Tap("Copy password")
	tab.Sees("Copied.")
	if tab.Clipboard() != "canary-1" {
		t.Errorf("the clipboard has %q", tab.Clipboard())
	}
	tab.Lacks("canary", "\u202eevil</bdi>")
	tab.Click("Show password")
	tab.Sees("canary-1")
	tab.Lacks("canary-2")
	tab.Tap("Change")
	tab.Fill("password", "canary-4")
	tab.Tap("Remove old")
	tab.Fill("New field", "host")
	tab.Fill("Its value", "mail")
	tab.Check("engine-record")
	w.leaderDies()
	tab.Click("Save")
	tab.Sees("Saved.")
	var got object
	w.read("plain/app/mail", &got)
	if fmt.Sprint(got) != "map["+markupName+":canary-3 host:mail password:canary-4 port:25]" || got["port"] == "25" {
		t.Errorf("the secret is %#v", got)
	}
	tab.Tap("Delete")
	tab.Click("Yes, delete it")
	tab.Sees("Deleted.", "There is nothing here yet.")

	tab.Go(w.origin + "/ui/engines/ciphers/")
	tab.Click("keys/")
	tab.Sees("You lack permission to list")
	tab.Fill("Name", "orders")
	tab.Click("Open or create")
	tab.Click("Send")
	tab.Sees("aes256-gcm96")
	plaintext := base64.StdEncoding.EncodeToString([]byte("canary-5"))
	var sealed struct{ Ciphertext string }
	w.must(w.write("ciphers/encrypt/orders", object{"plaintext": plaintext}).Decode(&sealed))
	tab.Go(w.origin + "/ui/engines/ciphers/decrypt/orders")
	tab.Fill("ciphertext", sealed.Ciphertext)
	tab.Click("Send")
	tab.Tap("Show plaintext")
	tab.Sees(plaintext)
	tab.Check("engine-answer")

	// The form sends only the changed fields, so it preserves concurrent changes.
	tab.Go(w.origin + "/ui/engines/auth/userpass/users/dora-2")
	tab.Sees("1h30m")
	tab.Tap("Change")
	tab.Fill("token_policies", "a\nc")
	tab.Fill("token_num_uses", "many")
	tab.Click("Save")
	tab.Sees("token_num_uses takes a number")
	tab.Fill("token_num_uses", "7")
	w.write("auth/userpass/users/dora-2", object{"token_ttl": "2h"})
	tab.Click("Save")
	w.read("auth/userpass/users/dora-2", &got)
	if text := fmt.Sprintf("%v %v %v", got["token_policies"], got["token_num_uses"], got["token_ttl"]); text != "[a c] 7 7200" {
		t.Errorf("the user has %s", text)
	}
}
