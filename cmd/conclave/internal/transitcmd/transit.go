// Package transitcmd holds the commands of "conclave transit" that use a key. They convert between plain bytes and the API's base64.
package transitcmd

import (
	"context"
	"crypto"
	_ "crypto/sha256" // for localHashes
	_ "crypto/sha512" // likewise
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

const dataHelp = "\n\nThe data comes from @FILE, from standard input or from a hidden prompt, and never from an argument.\n" +
	"It is used byte for byte, including a final newline."

var (
	keyVersion = row.Field{Flag: "key-version", Default: 0, Help: "use version `N` of the key (default: the latest)"}
	keyContext = row.Field{Flag: "context", Default: "", Help: "for a derived key: the `TEXT` from which the key is derived"}
	associated = row.Field{Flag: "associated-data", Default: "", Help: "`TEXT` that is not encrypted, and must be the same to encrypt and to decrypt"}
	hash       = row.Field{Flag: "hash-algorithm", Default: "", Help: "hash `ALGORITHM`, such as sha2-512 (default: sha2-256)"}
	scheme     = row.Field{Flag: "signature-algorithm", Default: "", Help: "for an RSA key: the `SCHEME` pss (the default) or pkcs1v15"}
	prehash    = row.Field{Flag: "prehash", Default: false, Help: "hash the data here, and send only the hash; an Ed25519 key then needs --hash-algorithm sha2-512"}
)

// A result has the fields of all four responses.
type result struct {
	Ciphertext, Signature string
	Plaintext             []byte
	Valid                 bool
}

// Command is "conclave transit". The engine itself declares the commands that manage keys.
func Command(inv *cli.Invocation) *cobra.Command {
	verify := operation(inv, row.Command{
		Use: "verify KEY [@FILE|-]", Short: "Verify a signature",
		Long:    "Verify a signature." + dataHelp + "\n\nExit codes: 0 the signature is valid, 8 it is not.",
		Example: "  conclave transit verify releases @app.tar.gz --prehash --signature @app.tar.gz.sig",
		Fields:  []row.Field{keyContext, hash, scheme, prehash, {Flag: "signature", Default: "", Help: "the `SIGNATURE` as sign has printed it, or @FILE"}},
		Prepare: func(r *row.Request) (err error) {
			if err := message(inv, r); err != nil {
				return err
			}
			signature := row.Value[string](r, "signature")
			if signature == "" || signature == "-" {
				return exit.UsageError("Pass --signature vault:v1:…, or --signature @FILE.", "the signature is missing")
			}
			r.Body["signature"], err = text(inv, "signature", signature)
			return err
		},
	}, func(got result) error {
		if !got.Valid {
			return nil
		}
		return line(inv, "The signature is valid.")
	})
	return cli.Group("transit", "Encrypt, decrypt, sign and verify data", "Encrypt, decrypt, sign and verify data, with keys that stay in the cluster.",
		operation(inv, row.Command{
			Use: "encrypt KEY [@FILE|-]", Short: "Encrypt data, and print the ciphertext",
			Long:    "Encrypt up to 1 MiB of data. If the key does not exist and you have the capability create, it is created." + dataHelp,
			Example: "  conclave transit encrypt orders @card.txt > card.enc\n  printf %s \"$CARD\" | conclave transit encrypt orders",
			Fields:  []row.Field{keyVersion, keyContext, associated},
			Prepare: func(r *row.Request) (err error) {
				r.Body["plaintext"], err = data(inv, "plaintext", source(r))
				return err
			},
		}, func(got result) error { return line(inv, got.Ciphertext) }),
		operation(inv, row.Command{
			Use: "decrypt KEY [CIPHERTEXT|@FILE|-]", Short: "Decrypt a ciphertext, and print the data",
			Example: "  conclave transit decrypt orders @card.enc > card.txt",
			Fields:  []row.Field{keyContext, associated},
			Prepare: func(r *row.Request) (err error) {
				r.Body["ciphertext"], err = text(inv, "ciphertext", source(r))
				return err
			},
		}, func(got result) error {
			if inv.OutIsTerminal && !utf8.Valid(got.Plaintext) {
				return exit.UsageError("Redirect it to a file with '> FILE'.", "the data is not text, so a terminal cannot display it")
			}
			return answers.WriteText(inv, string(got.Plaintext))
		}),
		operation(inv, row.Command{
			Use: "sign KEY [@FILE|-]", Short: "Sign data, and print the signature",
			Long:    "Sign up to 1 MiB of data, or any amount with --prehash. The key needs a type that signs, such as ed25519 or ecdsa-p256." + dataHelp,
			Example: "  conclave transit sign releases @app.tar.gz --prehash > app.tar.gz.sig",
			Fields:  []row.Field{keyVersion, keyContext, hash, scheme, prehash},
			Prepare: func(r *row.Request) error { return message(inv, r) },
		}, func(got result) error { return line(inv, got.Signature) }),
		verify)
}

// operation completes a command that calls the route of its own name. print shows the result unless the format is JSON or YAML.
func operation(inv *cli.Invocation, c row.Command, print func(result) error) *cobra.Command {
	var mount offer.MountFlag
	name, _, _ := strings.Cut(c.Use, " ")
	prepare := c.Prepare
	c.Prepare = func(r *row.Request) error {
		if r.Args[0] == "" || strings.Contains(r.Args[0], "/") {
			return exit.UsageError("Pass only the name, and set the mount with --mount.", "KEY must not be empty or contain a slash")
		}
		for _, field := range []string{"context", "associated_data"} {
			if value, ok := r.Body[field].(string); ok {
				r.Body[field] = []byte(value) // JSON encodes bytes as base64
			}
		}
		r.Path = mount.In(name, r.Args[0])
		return prepare(r)
	}
	// In a kv mount, the request would store the plaintext as a secret.
	c.Check = func(ctx context.Context, cluster *client.Client) error {
		return mount.Mistaken(ctx, cluster, "transit")
	}
	c.Verb, c.Offer = row.Write, mount.Completing(inv, "keys")
	c.Show = func(_ *row.Request, answer *client.Answer) error {
		var got result
		err := answer.Decode(&got)
		if err == nil && inv.Format != show.FormatTable {
			err = answers.Render(inv, answer, "", "")
		} else if err == nil {
			inv.Warn(answer.Warnings)
			err = print(got)
		}
		if err == nil && name == "verify" && !got.Valid {
			return exit.Fail(exit.Found, errors.New("the signature is not valid"), "Check that the data, the key and the flags are those of the signer.")
		}
		return err
	}
	cmd := c.For(inv)
	mount.Add(cmd, "transit")
	return cmd
}

func line(inv *cli.Invocation, text string) error {
	return inv.Render(nil, func(w io.Writer) { show.Row(w, text) })
}

func source(r *row.Request) string {
	if len(r.Args) < 2 {
		return "-"
	}
	return r.Args[1]
}

// localHashes are the algorithms for --prehash.
var localHashes = map[string]crypto.Hash{"": crypto.SHA256, "sha2-256": crypto.SHA256, "sha2-384": crypto.SHA384, "sha2-512": crypto.SHA512}

// message sets the input of a signature: the data, or with --prehash its hash, which is computed without holding the data in memory.
func message(inv *cli.Invocation, r *row.Request) (err error) {
	hashHere := row.Value[bool](r, "prehash")
	delete(r.Body, "prehash")
	if !hashHere {
		r.Body["input"], err = data(inv, "message", source(r))
		return err
	}
	algorithm, ok := localHashes[row.Value[string](r, "hash_algorithm")]
	if !ok {
		return exit.UsageError("Use sha2-256, sha2-384 or sha2-512.", "--prehash does not support this hash algorithm")
	}
	from := inv.In
	if name, isFile := strings.CutPrefix(source(r), "@"); isFile {
		file, err := os.Open(name)
		if err != nil {
			return exit.Fail(exit.Usage, fmt.Errorf("reading the message: %w", err), "Pass @FILE, or pipe it in.")
		}
		defer file.Close()
		from = file
	} else if source(r) != "-" {
		return cli.ArgvError("message")
	}
	sum := algorithm.New()
	if _, err := io.Copy(sum, from); err != nil {
		return exit.Fail(exit.Usage, fmt.Errorf("reading the message: %w", err), "Pass @FILE, or pipe it in.")
	}
	r.Body["input"], r.Body["prehashed"] = sum.Sum(nil), true
	return nil
}

// data reads the bytes of @FILE, or of standard input for "-". The result is never nil, which JSON would encode as null.
func data(inv *cli.Invocation, what, source string) (raw []byte, err error) {
	switch file, isFile := strings.CutPrefix(source, "@"); {
	case isFile:
		raw, err = bounded.Data.ReadFile(file)
	case source != "-":
		return nil, cli.ArgvError(what)
	case inv.InIsTerminal:
		var typed string
		typed, err = inv.Prompt(what)
		raw = []byte(typed)
	default:
		raw, err = bounded.Data.Read(inv.In, bounded.Stdin)
	}
	if err != nil {
		return nil, exit.Fail(exit.Usage, fmt.Errorf("reading the %s: %w", what, err), "Pass @FILE, or pipe it in.")
	}
	return append([]byte{}, raw...), nil
}

// text reads a ciphertext or a signature. These are not secret, so they may also be given as an argument.
func text(inv *cli.Invocation, what, source string) (string, error) {
	if source != "-" && !strings.HasPrefix(source, "@") {
		return strings.TrimSpace(source), nil
	}
	raw, err := data(inv, what, source)
	if err != nil {
		return "", err
	}
	decoded, err := textfile.Text(raw)
	if err != nil {
		return "", exit.Fail(exit.Usage, fmt.Errorf("reading the %s: %w", what, err), "It is text that begins with vault:v.")
	}
	return strings.TrimSpace(decoded), nil
}
