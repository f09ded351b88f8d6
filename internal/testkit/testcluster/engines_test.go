package testcluster_test

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/pki"
	"github.com/conclave-secrets/conclave/engine/ssh"
	"github.com/conclave-secrets/conclave/engine/transit"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

var enginesFlag = flag.Int("engines", 10, "how many histories of the PKI, SSH and transit engines are simulated")

// Through restores and leader changes, no serial number is used twice, no revocation is undone, no CRL number decreases, and no CA key or
// key version is lost.
func TestKeysAndRevocationsSurvive(t *testing.T) {
	for seed := range uint64(testenv.Rounds(t, *enginesFlag)) {
		synctest.Test(t, func(t *testing.T) {
			if broken := engineHistory(t, seed, ""); broken != nil {
				t.Errorf("seed %d: %v", seed, broken)
			}
		})
	}
}

// rolledBack is a mutant of an engine: a restore replaces its records.
type rolledBack struct{ engine.Backend }

// The simulation finds each mutant.
func TestEngineMutantsAreFound(t *testing.T) {
	for _, mutant := range []string{"pki", "ssh", "transit"} {
		synctest.Test(t, func(t *testing.T) {
			if broken := engineHistory(t, 1, mutant); broken == nil || !strings.Contains(broken.Error(), mutant) {
				t.Errorf("a restore rolls %s back, and the simulation reports: %v", mutant, broken)
			}
		})
	}
}

// An engineModel is what the cluster has acknowledged.
type engineModel struct {
	t    *testing.T
	sim  *testcluster.Sim
	dice *rand.Rand

	serials, revoked, cas map[string][]string // by mount
	ciphertexts           []string
	crlNumbers            map[string]int64
}

type engineResponse struct {
	Serial                string `json:"serial_number"`
	Issuer                string `json:"issuer_id"`
	Ciphertext, Plaintext string
	raw                   []byte
}

// send asks a random node, and retries while the cluster is unavailable. A retry may have a second effect, which the model does not know.
func (m *engineModel) send(verb engine.Verb, path, body string) (out engineResponse, err error) {
	q := core.Request{Verb: verb, Path: path}
	if err := json.Unmarshal([]byte("{"+body+"}"), &q.Input.Body); err != nil {
		m.t.Fatal(err)
	}
	for range 50 {
		var reply *core.Reply
		if p := m.sim.Replicas[m.dice.IntN(3)].Process(); p == nil {
			err = errors.New("the node is down")
		} else if reply, err = p.Pipeline.Serve(within(m.t, 5*time.Second), m.sim.Root(), q); err == nil {
			if reply.Raw() != nil {
				return engineResponse{raw: reply.Raw().Body}, nil
			}
			data, err := engine.MarshalJSON(reply.Data)
			return out, errors.Join(err, json.Unmarshal(data, &out))
		}
		<-time.After(50 * time.Millisecond)
	}
	return out, fmt.Errorf("%s: %w", path, err)
}

func (m *engineModel) addCA(mount string) error {
	path, body := "pki/root/generate/internal", `"common_name": "CA", "key_type": "ec", "ttl": "700h"`
	if mount == "ssh" {
		path, body = "ssh/issuers", `"key_type": "ed25519"`
	}
	ca, err := m.send(engine.VerbWrite, path, body)
	m.cas[mount] = append(m.cas[mount], ca.Issuer)
	return err
}

func (m *engineModel) issue(mount string) error {
	path, body := "ssh/issue/any", `"key_type": "ed25519"`
	if mount == "pki" {
		path, body = "pki/issuer/"+m.cas[mount][m.dice.IntN(len(m.cas[mount]))]+"/issue/any", `"common_name": "a"`
	}
	c, err := m.send(engine.VerbWrite, path, body)
	if err == nil && slices.Contains(m.serials[mount], c.Serial) {
		err = fmt.Errorf("%s has used a serial number twice", mount)
	}
	m.serials[mount] = append(m.serials[mount], c.Serial)
	return err
}

// work changes each engine in each way.
func (m *engineModel) work() error {
	for _, mount := range []string{"pki", "ssh"} {
		if err := errors.Join(m.addCA(mount), m.issue(mount), m.issue(mount)); err != nil {
			return err
		}
		serial := m.serials[mount][m.dice.IntN(len(m.serials[mount]))]
		if _, err := m.send(engine.VerbWrite, mount+"/revoke", `"serial_number": "`+serial+`"`); err != nil {
			return err
		}
		m.revoked[mount] = append(m.revoked[mount], serial)
	}
	_, errRotate := m.send(engine.VerbWrite, "transit/keys/k/rotate", "")
	sealed, err := m.send(engine.VerbWrite, "transit/encrypt/k", `"plaintext": "aGk="`)
	m.ciphertexts = append(m.ciphertexts, sealed.Ciphertext)
	return errors.Join(errRotate, err)
}

func (m *engineModel) check() (broken error) {
	var listed []string
	for _, id := range m.cas["pki"] {
		r, err := m.send(engine.VerbRead, "pki/issuer/"+id+"/crl/der", "") // signing it needs the key
		if err != nil {
			return err
		}
		list, err := x509.ParseRevocationList(r.raw)
		if err != nil || list.Number.Int64() < m.crlNumbers[id] {
			return fmt.Errorf("a CRL of pki is invalid, or its number has decreased: %v", err)
		}
		m.crlNumbers[id] = list.Number.Int64()
		for _, e := range list.RevokedCertificateEntries {
			listed = append(listed, e.SerialNumber.Text(16))
		}
	}
	for _, serial := range m.serials["pki"] {
		if slices.Contains(listed, strings.ReplaceAll(serial, ":", "")) != slices.Contains(m.revoked["pki"], serial) {
			return errors.New("the CRLs of pki are not what was revoked")
		}
	}
	krl, err := m.send(engine.VerbRead, "ssh/krl", "")
	for _, serial := range m.serials["ssh"] {
		n, errSerial := strconv.ParseUint(serial, 16, 64)
		if bytes.Contains(krl.raw, binary.BigEndian.AppendUint64(nil, n)) != slices.Contains(m.revoked["ssh"], serial) {
			return errors.Join(errors.New("the KRL of ssh is not what was revoked"), err, errSerial)
		}
	}
	for _, id := range m.cas["ssh"] {
		if _, err := m.send(engine.VerbRead, "ssh/issuers/"+id, ""); err != nil {
			return err
		}
	}
	for _, ciphertext := range m.ciphertexts {
		if r, err := m.send(engine.VerbWrite, "transit/decrypt/k", `"ciphertext": "`+ciphertext+`"`); r.Plaintext != "aGk=" {
			return errors.Join(errors.New("transit has lost a key version"), err)
		}
	}
	return nil
}

// engineHistory returns the first broken invariant. mutant names an engine, or is "".
func engineHistory(t *testing.T, seed uint64, mutant string) error {
	s, done := start(t, testcluster.Options{Seed: seed, Mount: func(c core.Catalog) {
		for _, b := range []engine.Backend{pki.New(), ssh.New(), transit.Backend{}} {
			c.Engines[b.Type()] = b
			if b.Type() == mutant {
				c.Engines[mutant] = rolledBack{b}
			}
		}
	}})
	defer done()
	m := &engineModel{t: t, sim: s, dice: rand.New(rand.NewPCG(seed, 54)), serials: map[string][]string{}, revoked: map[string][]string{},
		cas: map[string][]string{}, crlNumbers: map[string]int64{}}
	awaitLevel(t, s.Replicas[0], fsm.LevelRevocation)
	snapshots := [][]byte{}
	for _, q := range [][2]string{{"sys/mounts/pki", `"type": "pki"`}, {"sys/mounts/ssh", `"type": "ssh"`}, {"sys/mounts/transit", `"type": "transit"`},
		{"pki/roles/any", `"allow_any_name": true, "key_type": "ec", "ttl": "10h"`}, {"transit/keys/k", ""}, {"ssh/config/ca", `"key_type": "ed25519"`},
		{"ssh/roles/any", `"allow_user_certificates": true, "allowed_users": "u", "default_user": "u"`}} {
		if _, err := m.send(engine.VerbWrite, q[0], q[1]); err != nil {
			t.Fatal(err)
		}
	}
	for range 4 {
		victim, after, restarted := leader(t, s, s.Replicas...), time.Duration(m.dice.Int64N(int64(40*time.Millisecond))), make(chan error)
		snapshots = append(snapshots, image(t, victim))
		go func() {
			<-time.After(after)
			victim.Kill(testcluster.PowerCut)
			restarted <- errors.Join(victim.Start(), victim.Unseal(within(t, time.Minute)))
		}()
		broken := m.work()
		if err := errors.Join(<-restarted, s.Converge(within(t, time.Minute))); err != nil {
			t.Fatal(err)
		}
		if _, err := goBack(t, s, leader(t, s, s.Replicas...).Process(), snapshots[m.dice.IntN(len(snapshots))]); err != nil {
			t.Fatal(err)
		}
		if broken == nil {
			broken = m.check()
		}
		if broken != nil {
			return broken
		}
	}
	return nil
}
