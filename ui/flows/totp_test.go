//go:build unix

package flows

import "testing"

// A code is shown on request, with its time left, and disappears when that is over.
func TestTOTP(t *testing.T) {
	w := newWorld(t)
	w.write("sys/mounts/codes", object{"type": "totp"})
	w.write("codes/keys/registrar", object{"key": "JBSWY3DPEHPK3PXP", "period": "24h"})
	w.write("codes/keys/brief", object{"key": "JBSWY3DPEHPK3PXP", "period": "2s"})
	w.user("tom", `path "codes/keys" { capabilities = ["list"] }
		path "codes/code/*" { capabilities = ["read"] }`)
	tab := w.person("tom")
	tab.Go(w.origin + "/ui/totp/codes/")
	tab.Lacks("seconds left")
	var before, after struct{ Code string }
	w.read("codes/code/registrar", &before)
	tab.Click("Show code of registrar")
	w.read("codes/code/registrar", &after)
	if before == after { // unless the period has just ended
		tab.Sees(before.Code, "seconds left")
	}
	tab.Check("totp")
	tab.Click("Show code of brief")
	tab.Sees("The code has expired.")
	tab.Lacks("seconds left")
}
