package leases_test

import (
	"encoding/json"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/internal/network/delivery"
)

func lateReaders(o *coretest.Harness) string {
	o.T.Helper()
	var status struct {
		Late []string `json:"late_readers"`
	}
	if err := json.Unmarshal([]byte(coretest.DataJSON(o.T, o.Must(o.Root, read, "db/rotation/two", ""))), &status); err != nil {
		o.T.Fatal(err)
	}
	return strings.Join(status.Late, ", ")
}

// readConfirming reads the role as a consumer that confirms its credentials.
func readConfirming(o *coretest.Harness, c core.Caller, host string, inUse delivery.Credential) (status delivery.Status) {
	c.Delivery = &delivery.Request{Host: host, InUse: inUse, Report: func(s delivery.Status) { status = s }}
	o.StaticCredential(c)
	return status
}

// A consumer that confirms its credentials is late until it confirms the current one of this rotation.
func TestOnlyAConfirmationMovesAConsumer(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewWebhookStaticRole(t, `, "wait_for_readers": "10h"`)
	o.RaiseLevel()
	consumer, _ := o.CreateToken(`{"policies": ["root"], "display_name": "shop"}`)
	old := readConfirming(o, consumer, "web-1", delivery.Credential{}).Credential
	o.Must(o.Root, write, "db/rotate-role/two", "")
	current := readConfirming(o, consumer, "web-1", delivery.Credential{}).Credential
	for name, inUse := range map[string]delivery.Credential{
		"nothing":             {},
		"the old credential":  old,
		"a future credential": {Rotation: current.Rotation, Number: current.Number + 1},
		"another rotation":    {Rotation: "other", Number: current.Number},
	} {
		readConfirming(o, consumer, "web-1", inUse)
		if late := lateReaders(o); late != "token-shop@web-1" {
			t.Errorf("after confirming %s, late are %q", name, late)
		}
	}
	o.StaticCredential(consumer)
	if late := lateReaders(o); late != "token-shop@web-1" {
		t.Errorf("after another program has read with the same token, late are %q", late)
	}

	// The first read of a new token may come from a process that has the old credential.
	relogin, _ := o.CreateToken(`{"policies": ["root"], "display_name": "shop"}`)
	readConfirming(o, relogin, "web-2", delivery.Credential{})
	readConfirming(o, consumer, "web-1", current)
	if late := lateReaders(o); late != "token-shop@web-2" {
		t.Errorf("after web-1 has confirmed, late are %q", late)
	}
}

// While a node of an earlier release may receive the confirmation, a read counts as delivery, and the consumer is asked for none.
func TestAReadMovesAConsumerBelowLevel11(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewWebhookStaticRole(t, `, "wait_for_readers": "10h"`)
	consumer, _ := o.CreateToken(`{"policies": ["root"], "display_name": "shop"}`)
	consumer.Address = netip.MustParseAddr("192.0.2.1")
	readConfirming(o, consumer, "web-1", delivery.Credential{})
	o.Must(o.Root, write, "db/rotate-role/two", "")
	if late := lateReaders(o); late != "token-shop" {
		t.Errorf("before the read, late are %q", late)
	}
	status := readConfirming(o, consumer, "web-1", delivery.Credential{})
	if late := lateReaders(o); late != "" || status != (delivery.Status{}) {
		t.Errorf("after the read, late are %q, and the status is %+v", late, status)
	}
}

// Machines that share an AppRole have distinct names, with their role and their host or address.
func TestConsumersHaveDistinctNames(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewWebhookStaticRole(t, `, "wait_for_readers": "10h"`)
	o.RaiseLevel()
	f := coretest.Usage{Harness: o}
	f.Write("sys/auth/approle", `{"type": "approle"}`)
	const rules = `path "db/static-creds/two" { capabilities = ["read"] }`
	o.StaticCredential(f.NewApp("billing", rules))
	readConfirming(o, f.NewApp("shop", rules), "web-1", delivery.Credential{})
	for _, address := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.2"} {
		c := f.LoginApp("shop")
		c.Address = netip.MustParseAddr(address)
		o.StaticCredential(c)
	}
	o.Must(o.Root, write, "db/rotate-role/two", "")
	want := regexp.MustCompile(`^approle-billing, approle-shop@192.0.2.1, approle-shop@192.0.2.2#(\w{8}), ` +
		`approle-shop@192.0.2.2#(\w{8}), approle-shop@web-1$`)
	if late := want.FindStringSubmatch(lateReaders(o)); late == nil || late[1] == late[2] {
		t.Errorf("got  %s\nwant %s", lateReaders(o), want)
	}
}
