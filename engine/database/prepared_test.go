package database

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/password"
)

// slowHasher takes a millisecond for each verifier.
type slowHasher struct{ *town }

func (slowHasher) Verifier(password redact.Bytes) (redact.Bytes, error) {
	<-time.After(time.Millisecond)
	return redact.New(append([]byte("verifier of "), password.Expose()...)), nil
}

// drain takes all prepared passwords.
func drain(ps *preparedPasswords) (all []preparedPassword) {
	for {
		p, ok := ps.take("town", slowHasher{}, password.Default())
		if !ok {
			return all
		}
		all = append(all, p)
	}
}

func TestPreparedPasswordsAreBoundedAndUnique(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ps preparedPasswords
		defer ps.discard()
		for range 10 {
			if got := drain(&ps); len(got) > 0 {
				t.Fatalf("%d were prepared while requests kept arriving", len(got))
			}
			<-time.After(prepareAfter / 2)
		}
		seen := map[string]bool{}
		for range 2 {
			<-time.After(time.Hour)
			for _, p := range drain(&ps) {
				text := string(p.password.Expose())
				seen[text] = true
				if string(p.verifier.Expose()) != "verifier of "+text {
					t.Fatal("a verifier belongs to another password")
				}
			}
		}
		if len(seen) != 2*maxPrepared {
			t.Errorf("two full pools had %d different passwords", len(seen))
		}
	})
}

// A seal wipes the pool, also while a password is being prepared, and nothing is prepared afterwards.
func TestSealWipesPreparedPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New()
		defer b.Close()
		drain(&b.prepared)
		<-time.After(prepareAfter + 10*(1+preparePause)*time.Millisecond + time.Millisecond/2)
		b.prepared.mu.Lock()
		pool := b.prepared.byName["town"]
		b.prepared.mu.Unlock()
		b.WipeSecrets()
		<-time.After(time.Hour)
		if len(pool.ready) != 10 || len(drain(&b.prepared)) > 0 {
			t.Errorf("the old pool has %d passwords, or a new one has some", len(pool.ready))
		}
		for _, p := range pool.ready {
			if len(bytes.Trim(p.password.Expose(), "\x00"))+len(bytes.Trim(p.verifier.Expose(), "\x00")) > 0 {
				t.Fatal("a password or verifier was not wiped")
			}
		}
	})
}

// Only a config that sends verifiers gets a prepared password.
func TestWhichConfigsGetPreparedPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plugin := slowHasher{newTown()}
		e := newEra(t, plugin.town)
		drain(&e.b.prepared)
		<-time.After(time.Hour)
		for _, plain := range []bool{true, false} {
			var a Account
			_, err := e.once(false, func(c *engine.Call) (err error) {
				a, err = e.b.generate(c, "app", &config{Plain: plain}, plugin)
				return err
			})
			if err != nil || a.Password.Len() == 0 || (a.Verifier.Len() == 0) != plain {
				t.Errorf("plain: %v; the verifier has %d bytes: %v", plain, a.Verifier.Len(), err)
			}
		}
	})
}
