package integration_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The shared certificate names are hosts and addresses, and never a node name: a certificate with such a name would identify
// another node, or none.
func TestNamesOfCertificates(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "sys/config/names", `{"names": "Vault.Example.org., *.apps.example.org,10.1.2.3,FD00::1, vault.example.org"}`)
	if got := fmt.Sprintf("%s",
		o.Must(o.Root, read, "sys/config/names", "").Data); got != `{"names":["*.apps.example.org","10.1.2.3","fd00::1","vault.example.org"]}` {
		t.Errorf("got %s", got)
	}
	for _, name := range []string{"https://vault.example.org", "vault.example.org:8200", "a b", "n1.node.conclave",
		"N1.Node.Conclave.", "*.node.conclave", "node.conclave", "a.*.org", "-a", strings.Repeat("a", 64)} {
		_, err := o.Send(o.Root, write, "sys/config/names", fmt.Sprintf(`{"names": [%q]}`, name))
		if err == nil {
			t.Errorf("%s is taken", name)
			continue
		}
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	many := make([]string, 65)
	for i := range many {
		many[i] = fmt.Sprintf("n%d", i)
	}
	long := strings.Repeat("abcdefg.", 31) + "abcde" // 253 letters
	for names, good := range map[string]bool{strings.Join(many[1:], ","): true, strings.Join(many, ","): false, long: true, long + "f": false} {
		if _, err := o.Send(o.Root, write, "sys/config/names", fmt.Sprintf(`{"names": %q}`, names)); (err == nil) != good {
			t.Errorf("%d letters, %d names: %v, want them taken: %v", len(names), strings.Count(names, ",")+1, err, good)
		}
	}
}
