//go:build cgo

package main

import "github.com/conclave-secrets/conclave/cmd/conclave-keeper/pkcs11"

func init() { providers["pkcs11"] = provider{pkcs11.Wrap, pkcs11.Unwrap} }
