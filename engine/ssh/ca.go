package ssh

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A caConfig says which CA keys are in use. A CA key is called an issuer, and is named by issuerID.
type caConfig struct {
	Default string   `json:"default"` // the issuer that signs
	Trusted []string `json:"trusted"` // those that hosts should accept, including Default
}

// An issuer is the private record of a CA key.
type issuer struct {
	Private engine.Secret  `json:"private_key" secret:"true"` // PKCS #8 in PEM
	Public  string         `json:"public_key"`                // as it was imported, with its comment
	Created time.Time      `json:"created"`
	Holders issued.Holders `json:"holders,omitempty"` // who has imported it
}

var (
	configPath = engine.Path{"config"}
	issuers    = engine.Records[issuer]{What: "issuer", Path: "issuers", Dir: "issuer"}
)

// publicPath has an issuer's public key in wire format. It is never deleted, because the KRL needs it for hosts that still trust
// the key.
func publicPath(id string) engine.Path { return engine.Path{"public", id} }

func issuerID(key ssh.PublicKey) string {
	hash := sha256.Sum256(key.Marshal())
	return hex.EncodeToString(hash[:8])
}

const maxTrusted = 16

func (b *Backend) caRoutes() []engine.Route {
	write := func(verb engine.Verb, path, summary string) engine.Route {
		return engine.Route{Verb: verb, Path: path, Writes: true, Together: "ssh-ca", Summary: summary}
	}
	public := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbRead, Path: path, Open: true, Public: true, ContentTypes: []string{"text/plain"}, Summary: summary}
	}
	return []engine.Route{
		engine.NewRoute(write(engine.VerbWrite, "config/ca", "generate or import the first CA key"), b.configureCA),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "config/ca", Summary: "read the public key of the CA key that signs"}, readCA),
		engine.NewRoute(write(engine.VerbDelete, "config/ca", "delete all CA keys"), deleteCA),
		engine.NewRoute(public("public_key", "download the public key of the CA key that signs, without a token"), publicKey),
		engine.NewRoute(public("trusted_keys", "download the public keys of all trusted CA keys, without a token"),
			func(c *engine.Call, _ *struct{}) (*engine.Raw, error) {
				keys, err := trustedKeys(c)
				return &engine.Raw{Body: []byte(keys)}, err
			}),
		issuers.ListAt("issuers"),
		engine.OnRead(issuers, "describe a CA key", showIssuer),
		engine.NewRoute(write(engine.VerbWrite, "issuers", "add a CA key for hosts to trust; it does not sign until it is the default"), b.addIssuer),
		engine.NewRoute(write(engine.VerbWrite, "issuers/{name}/default", "sign with this CA key from now on"), setDefault),
		engine.OnDelete(issuers, "delete a CA key that no longer signs, so that hosts stop trusting it", deleteIssuer),
	}
}

func loadConfig(c *engine.Call) (config caConfig, err error) {
	_, err = engine.GetJSON(c, configPath, &config)
	return config, err
}

// errNoCA has Vault's text, which the Terraform provider compares.
var errNoCA = &engine.InvalidError{Why: "keys haven't been configured yet"}

func defaultIssuer(c *engine.Call) (id string, key *issuer, err error) {
	config, err := loadConfig(c)
	if err != nil || config.Default == "" {
		return "", nil, cmp.Or[error](err, errNoCA)
	}
	return issuers.Need(c, config.Default, errNoCA.Why)
}

// signer returns the default issuer's key. Parsing one takes longer than signing, so it is cached.
func (b *Backend) signer(c *engine.Call) (id string, _ ssh.Signer, _ error) {
	id, key, err := defaultIssuer(c)
	if errors.Is(err, errNoCA) {
		if err := checkUnreserved(c, &caRequest{}); err != nil {
			return "", nil, err
		}
		return "", nil, engine.Invalid("the mount has no CA key: create one with 'conclave ssh init'")
	} else if err != nil {
		return "", nil, err
	}
	signer, known := b.signers.Find(key.Private)
	if !known {
		if signer, err = ssh.ParsePrivateKey([]byte(key.Private)); err != nil {
			return "", nil, fmt.Errorf("reading the CA key %s: the record is damaged", id)
		}
		b.signers.Keep(key.Private, signer, maxCached)
	}
	return id, signer, nil
}

type caRequest struct {
	Private  engine.Secret `json:"private_key" secret:"true" doc:"a private key to import, in PEM"`
	Public   engine.Text   `json:"public_key" doc:"with private_key: its public key; optional"`
	Generate *engine.Bool  `json:"generate_signing_key" doc:"generate the key; the default without private_key"`
	KeyType  engine.Text   `json:"key_type" doc:"of a generated key: ed25519, ec or rsa; default: rsa for the first key, as in Vault, then ed25519"`
	KeyBits  engine.Int    `json:"key_bits" doc:"size of a generated key; default: 4096 for rsa, 256 for ec"`

	_ struct{} `refuse:"managed_key_name" why:"CA keys are stored in the cluster: generate one, or send private_key"`
	_ struct{} `refuse:"managed_key_id" why:"CA keys are stored in the cluster: generate one, or send private_key"`
}

// imports reports whether the request has the private key of an issuer.
func (q *caRequest) imports(id string) bool {
	private, err := parsePrivateKey(q.Private)
	if err != nil {
		return false
	}
	public, err := ssh.NewPublicKey(private.Public())
	return err == nil && issuerID(public) == id
}

// newKey generates or imports the key of a request.
func (b *Backend) newKey(c *engine.Call, q *caRequest, defaultType engine.Text) (crypto.Signer, error) {
	switch sent := q.Private != "" || q.Public != ""; {
	case sent && q.Generate != nil && bool(*q.Generate):
		return nil, engine.Invalid("send either generate_signing_key=true or private_key")
	case q.Private != "":
		return parsePrivateKey(q.Private)
	case sent || q.Generate != nil && !bool(*q.Generate):
		return nil, engine.Invalid("missing private_key")
	}
	spec, err := specOf(cmp.Or(q.KeyType, defaultType), q.KeyBits)
	if err != nil {
		return nil, err
	}
	return b.generate(c, spec)
}

// storeIssuer stages a new CA key as a trusted one. The first becomes the default.
func (b *Backend) storeIssuer(c *engine.Call, config caConfig, q *caRequest, defaultType engine.Text) (*issuerResponse, error) {
	private, err := b.newKey(c, q, defaultType)
	if err != nil {
		return nil, err
	}
	public, err := ssh.NewPublicKey(private.Public())
	if err != nil {
		return nil, engine.Invalid("OpenSSH does not support this type of key: use ed25519, ec or rsa")
	}
	if err := checkStrength(public); err != nil {
		return nil, err
	}
	if err := checkNotRevoked(c, public); err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, engine.Invalid("private_key is damaged")
	}
	key := &issuer{Private: engine.Secret(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
		Public: string(ssh.MarshalAuthorizedKey(public)), Created: c.Wall(c.Now).UTC()}
	if q.Public != "" {
		if sent, err := parsePublicKey(string(q.Public)); err != nil {
			return nil, err
		} else if !bytes.Equal(sent.Marshal(), public.Marshal()) {
			return nil, engine.Invalid("public_key does not belong to private_key")
		}
		if text := textfile.Lines(string(q.Public)); strings.HasPrefix(text, public.Type()+" ") {
			key.Public = text
		}
	}
	id := issuerID(public)
	if err := config.trust(id); err != nil {
		return nil, err
	}
	if q.Private != "" {
		if key.Holders, err = holdersAfterImport(c, id); err != nil {
			return nil, err
		}
	}
	if err := release(c); err != nil {
		return nil, err
	}
	config.Default = cmp.Or(config.Default, id)
	if err := put(c, issuers.At(id), key); err != nil {
		return nil, err
	}
	if err := put(c, publicPath(id), public.Marshal()); err != nil {
		return nil, err
	}
	return describeIssuer(config, id, key), engine.PutJSON(c, configPath, config)
}

// holdersAfterImport keeps the earlier holders of a key that is imported again.
func holdersAfterImport(c *engine.Call, id string) (issued.Holders, error) {
	old, err := issuers.Get(c, id)
	if err != nil {
		return nil, err
	}
	return cmp.Or(old, &issuer{}).Holders.WithCaller(c)
}

const kindImportedKey issued.Kind = "imported CA key"

// eachImportedKey visits the trusted CA keys of which someone has a copy.
func eachImportedKey(c *engine.Call, visit func(issued.Credential) error) error {
	config, err := loadConfig(c)
	for i := 0; err == nil && i < len(config.Trusted); i++ {
		var key *issuer
		if _, key, err = issuers.Need(c, config.Trusted[i], ""); err == nil {
			err = key.Holders.Each(issued.Credential{Kind: kindImportedKey, Path: "issuers/" + config.Trusted[i]}, visit)
		}
	}
	return err
}

// put guards a record, and stages its new value.
func put(c *engine.Call, path engine.Path, value any) error {
	if _, err := c.Record(path); err != nil {
		return err
	}
	return engine.PutJSON(c, path, value)
}

func (config *caConfig) trust(id string) error {
	if slices.Contains(config.Trusted, id) {
		return nil
	}
	if len(config.Trusted) >= maxTrusted {
		return engine.Invalid("a mount can have %d CA keys at most: delete an old one first", maxTrusted)
	}
	config.Trusted = append(config.Trusted, id)
	return nil
}

type caResponse struct {
	Public string `json:"public_key" doc:"the CA's public key, as a line of authorized_keys"`
}

// configureCA responds with the public key only if it has generated the key, as Vault does.
func (b *Backend) configureCA(c *engine.Call, q *caRequest) (*caResponse, error) {
	config, err := loadConfig(c)
	if err != nil {
		return nil, err
	}
	if config.Default != "" && !q.imports(config.Default) { // so that an import can be retried
		return nil, engine.Invalid("keys are already configured; delete them before reconfiguring, or rotate with 'conclave ssh issuer create'")
	}
	if config.Default == "" {
		if err := checkUnreserved(c, q); err != nil {
			return nil, err
		}
	}
	key, err := b.storeIssuer(c, config, q, "rsa")
	if err != nil || q.Private != "" {
		return nil, err
	}
	return &caResponse{key.Public}, nil
}

func readCA(c *engine.Call, _ *struct{}) (*caResponse, error) {
	_, key, err := defaultIssuer(c)
	if err != nil {
		return nil, err
	}
	return &caResponse{key.Public}, nil
}

func publicKey(c *engine.Call, _ *struct{}) (*engine.Raw, error) {
	_, key, err := defaultIssuer(c)
	if errors.Is(err, errNoCA) {
		return nil, &engine.NotFoundError{What: "CA key"}
	} else if err != nil {
		return nil, err
	}
	return &engine.Raw{Body: []byte(key.Public)}, nil
}

// trustedKeys returns the contents of sshd's TrustedUserCAKeys. Without a CA key they are empty, so that hosts stop trusting a
// deleted one.
func trustedKeys(c *engine.Call) (text string, _ error) {
	config, err := loadConfig(c)
	if err != nil {
		return "", err
	}
	for _, id := range config.Trusted {
		_, key, err := issuers.Need(c, id, "")
		if err != nil {
			return "", err
		}
		text += strings.TrimSpace(key.Public) + "\n"
	}
	return text, nil
}

func deleteCA(c *engine.Call, _ *struct{}) (*struct{}, error) {
	if _, err := loadConfig(c); err != nil { // its guard covers the listing
		return nil, err
	}
	ids, err := engine.RecordNames(c, engine.Path{issuers.Dir})
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		if _, err := issuers.Get(c, id); err != nil {
			return nil, err
		}
		if err := c.DeleteRecord(issuers.At(id)); err != nil {
			return nil, err
		}
	}
	return nil, c.DeleteRecord(configPath)
}

type issuerResponse struct {
	ID      string    `json:"issuer_id"`
	Public  string    `json:"public_key"`
	Default bool      `json:"default" doc:"it signs new certificates"`
	Trusted bool      `json:"trusted" doc:"hosts get it; false for a deleted key that a restore has brought back"`
	Created time.Time `json:"created"`
}

func describeIssuer(config caConfig, id string, key *issuer) *issuerResponse {
	return &issuerResponse{id, key.Public, id == config.Default, slices.Contains(config.Trusted, id), key.Created}
}

func showIssuer(c *engine.Call, id string, key *issuer) (*issuerResponse, error) {
	config, err := loadConfig(c)
	return describeIssuer(config, id, key), err
}

func (b *Backend) addIssuer(c *engine.Call, q *caRequest) (*issuerResponse, error) {
	config, err := loadConfig(c)
	if err != nil {
		return nil, err
	}
	return b.storeIssuer(c, config, q, "ed25519")
}

type issuerName struct {
	Name string `path:"name" doc:"id of the issuer"`
}

func setDefault(c *engine.Call, q *issuerName) (*struct{}, error) {
	id, key, err := issuers.Need(c, q.Name, "there is no such issuer: 'conclave ssh issuer list' shows them")
	if err != nil {
		return nil, err
	}
	public, err := parsePublicKey(key.Public)
	if err != nil {
		return nil, err
	}
	config, err := loadConfig(c)
	if err != nil {
		return nil, err
	}
	if err := checkNotRevoked(c, public); err != nil {
		return nil, err
	}
	if err := config.trust(id); err != nil {
		return nil, err
	}
	config.Default = id
	return nil, engine.PutJSON(c, configPath, config)
}

func deleteIssuer(c *engine.Call, _ *issuerName, id string, key *issuer) error {
	config, err := loadConfig(c)
	if err != nil || key == nil {
		return err
	}
	if id == config.Default {
		return engine.Invalid("this CA key signs: first make another one the default, with 'conclave ssh issuer default'")
	}
	config.Trusted = sliceops.Remove(config.Trusted, id)
	return engine.PutJSON(c, configPath, config)
}
