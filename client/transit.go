package client

import (
	"context"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Transit encrypts and signs with keys that stay in the cluster.
type Transit struct {
	c     *Client
	mount string
}

// At returns the same calls for another mount than "transit".
func (t Transit) At(mount string) Transit { return Transit{t.c, mount} }

// CryptOptions must be the same to encrypt and to decrypt. The zero value selects the defaults.
type CryptOptions struct {
	AssociatedData []byte // authenticated, but not encrypted
	Context        []byte // for a derived key
}

// Encrypt returns a ciphertext that names the version of the key.
func (t Transit) Encrypt(ctx context.Context, key string, plaintext []byte, o CryptOptions) (string, error) {
	got, err := invokeStub(ctx, t.c, activity("encrypting with", key), WriteOptions{}, conclavev1.NewTransitClient, conclavev1.TransitClient.Encrypt,
		&conclavev1.EncryptRequest{Mount: t.mount, Name: key, Plaintext: present(plaintext), AssociatedData: o.AssociatedData, Context: o.Context})
	return got.GetCiphertext(), err
}

// Decrypt returns the plaintext of a ciphertext.
func (t Transit) Decrypt(ctx context.Context, key, ciphertext string, o CryptOptions) (Value, error) {
	got, err := invokeStub(ctx, t.c, activity("decrypting with", key), WriteOptions{}, conclavev1.NewTransitClient, conclavev1.TransitClient.Decrypt,
		t.ciphertext(key, ciphertext, o))
	if err != nil {
		return Value{}, err
	}
	return Binary(got.Plaintext), nil
}

// Rewrap encrypts a ciphertext again with the latest version of the key, without revealing its plaintext.
func (t Transit) Rewrap(ctx context.Context, key, ciphertext string, o CryptOptions) (string, error) {
	got, err := invokeStub(ctx, t.c, activity("rewrapping with", key), WriteOptions{}, conclavev1.NewTransitClient, conclavev1.TransitClient.Rewrap,
		t.ciphertext(key, ciphertext, o))
	return got.GetCiphertext(), err
}

func (t Transit) ciphertext(key, ciphertext string, o CryptOptions) *conclavev1.DecryptRequest {
	return &conclavev1.DecryptRequest{Mount: t.mount, Name: key, Ciphertext: ciphertext, AssociatedData: o.AssociatedData, Context: o.Context}
}

// DataKey generates a 256-bit key for encrypting large data locally. Store the ciphertext with that data; Decrypt returns the key again.
func (t Transit) DataKey(ctx context.Context, key string, o CryptOptions) (plaintext Value, ciphertext string, _ error) {
	got, err := invokeStub(ctx, t.c, activity("generating a data key with", key), WriteOptions{}, conclavev1.NewTransitClient,
		conclavev1.TransitClient.GenerateDataKey,
		&conclavev1.GenerateDataKeyRequest{Mount: t.mount, Name: key, AssociatedData: o.AssociatedData, Context: o.Context})
	if err != nil {
		return Value{}, "", err
	}
	return Binary(got.Plaintext), got.Ciphertext, nil
}

// SignOptions must be the same to sign and to verify. The zero value selects the defaults.
type SignOptions struct {
	Hash      string // such as "sha2-512"; empty: "sha2-256"
	Prehashed bool   // the input is the hash of the data
	Algorithm string // for RSA: "pss" (the default) or "pkcs1v15"
	Context   []byte // for a derived key
}

// Sign returns a signature that names the version of the key.
func (t Transit) Sign(ctx context.Context, key string, input []byte, o SignOptions) (string, error) {
	got, err := invokeStub(ctx, t.c, activity("signing with", key), WriteOptions{}, conclavev1.NewTransitClient, conclavev1.TransitClient.Sign,
		&conclavev1.SignRequest{Mount: t.mount, Name: key, Input: present(input),
			HashAlgorithm: o.Hash, Prehashed: o.Prehashed, SignatureAlgorithm: o.Algorithm, Context: o.Context})
	return got.GetSignature(), err
}

// Verify reports whether a signature is valid. A wrong signature is not an error.
func (t Transit) Verify(ctx context.Context, key string, input []byte, signature string, o SignOptions) (valid bool, _ error) {
	return t.verify(ctx, &conclavev1.VerifyRequest{Mount: t.mount, Name: key, Input: present(input), Signature: signature,
		HashAlgorithm: o.Hash, Prehashed: o.Prehashed, SignatureAlgorithm: o.Algorithm, Context: o.Context})
}

// HMAC returns the HMAC-SHA256 of the input.
func (t Transit) HMAC(ctx context.Context, key string, input []byte) (string, error) {
	got, err := invokeStub(ctx, t.c, activity("computing an HMAC with", key), WriteOptions{}, conclavev1.NewTransitClient, conclavev1.TransitClient.HMAC,
		&conclavev1.HMACRequest{Mount: t.mount, Name: key, Input: present(input)})
	return got.GetHmac(), err
}

// VerifyHMAC reports whether an HMAC is valid. A wrong HMAC is not an error.
func (t Transit) VerifyHMAC(ctx context.Context, key string, input []byte, hmac string) (valid bool, _ error) {
	return t.verify(ctx, &conclavev1.VerifyRequest{Mount: t.mount, Name: key, Input: present(input), Hmac: hmac})
}

func (t Transit) verify(ctx context.Context, r *conclavev1.VerifyRequest) (bool, error) {
	got, err := invokeStub(ctx, t.c, activity("verifying with", r.Name), WriteOptions{}, conclavev1.NewTransitClient, conclavev1.TransitClient.Verify, r)
	return got.GetValid(), err
}
