package ssh

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// config/ca takes no other key than the reserved one, until someone releases it or adds an issuer.
func TestReservation(t *testing.T) {
	private, public := testKey(t, 3)
	other, _ := testKey(t, 4)
	generated := object{"key_type": "ed25519"}
	for name, resolve := range map[string]func(*mount){
		"import": func(m *mount) { m.write("config/ca", object{"private_key": private}) },
		"add":    func(m *mount) { m.addIssuer() },
		"release": func(m *mount) {
			m.must(engine.VerbDelete, reservationRoute, nil)
			m.write("config/ca", generated)
		},
	} {
		m := newMount(t)
		m.must(engine.VerbDelete, "config/ca", nil)
		m.write(reservationRoute, object{"source": "https://vault.example/v1/ssh", "public_key": public})
		for path, bodies := range map[string][]object{"config/ca": {generated, {"private_key": other}}, "sign/users": {{"public_key": m.key}}} {
			for _, body := range bodies {
				if _, err := m.send(engine.VerbWrite, path, body); err == nil || !strings.Contains(err.Error(), "https://vault.example/v1/ssh/") {
					t.Errorf("%s: got %v, want an error that names the source", path, err)
				}
			}
		}
		resolve(m)
		m.sign("users", object{})
		if _, err := m.send(engine.VerbRead, reservationRoute, nil); err == nil {
			t.Errorf("%s: the reservation remains", name)
		}
	}
}
