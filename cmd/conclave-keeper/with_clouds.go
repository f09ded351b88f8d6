//go:build !noclouds

package main

import (
	"github.com/conclave-secrets/conclave/cmd/conclave-keeper/awskms"
	"github.com/conclave-secrets/conclave/cmd/conclave-keeper/azurekeyvault"
	"github.com/conclave-secrets/conclave/cmd/conclave-keeper/gcpkms"
)

func init() {
	providers["awskms"] = provider{awskms.Wrap, awskms.Unwrap}
	providers["azurekeyvault"] = provider{azurekeyvault.Wrap, azurekeyvault.Unwrap}
	providers["gcpkms"] = provider{gcpkms.Wrap, gcpkms.Unwrap}
}
