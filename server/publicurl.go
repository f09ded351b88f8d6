package server

import (
	"errors"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/network/weborigin"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/seal"
)

// publicURL returns the URL at which users reach the cluster: the stored one, or else the node's setting, or "". A sealed node
// cannot read the stored one.
func publicURL(stored *core.Admission, setting string) (string, error) {
	url, err := stored.PublicURL()
	if err != nil && !errors.Is(err, seal.ErrSealed) {
		return "", err
	}
	if url != "" || setting == "" {
		return url, nil
	}
	origin, err := weborigin.Parse(setting)
	return origin.URL, err
}

// sharedHosts returns the hosts that the certificate of every node must have. It fails on a sealed node.
func sharedHosts(stored *core.Admission, setting string) ([]string, error) {
	hosts, err := stored.Names()
	if err != nil {
		return nil, err
	}
	url, err := stored.PublicURL()
	if err != nil {
		return nil, err
	}
	for _, text := range sliceops.Remove([]string{url, setting}, "") { // links may still have the setting's host
		origin, err := weborigin.Parse(text)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, origin.Host)
	}
	return hosts, nil
}
