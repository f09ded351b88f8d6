package kv

import (
	"cmp"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file handles the gRPC read requests.

// get reads one version, by default the current one.
func (e *Engine) get(c *engine.Call, r *conclavev1.GetSecretRequest) (*conclavev1.GetSecretResponse, error) {
	p, err := e.path(r.Path)
	if err != nil {
		return nil, err
	}
	n, v, err := readable(c, p, r.Version)
	if err != nil {
		return nil, err
	}
	data, err := open(v)
	if err != nil {
		return nil, err
	}
	s, err := settings(c, p)
	if err != nil {
		return nil, err
	}
	if err := e.noteReader(c, p, s, n); err != nil {
		return nil, err
	}
	return &conclavev1.GetSecretResponse{Secret: &conclavev1.Secret{
		Path: r.Path, Data: data, Version: versionInfo(n, v), CustomMetadata: s.CustomMetadata,
	}}, nil
}

// listPage lists a directory, page by page.
func (e *Engine) listPage(c *engine.Call, r *conclavev1.ListSecretsRequest) (*conclavev1.ListSecretsResponse, error) {
	names, more, err := e.list(c, r.Path, r.After, cmp.Or(int(min(r.Limit, maxNames)), maxListed))
	if err != nil {
		return nil, err
	}
	names, cut := fitting(names, maxNamesBytes)
	return &conclavev1.ListSecretsResponse{Names: names, More: more || cut}, nil
}

// scanPage lists all secrets below a directory, page by page.
func (e *Engine) scanPage(c *engine.Call, r *conclavev1.ScanSecretsRequest) (*conclavev1.ScanSecretsResponse, error) {
	dir, err := engine.ParseDirectory(r.Path, e.MaxPathBytes)
	if err != nil {
		return nil, err
	}
	found, err := engine.ScanBelow(c.Tx, dir, r.After, cmp.Or(int(min(r.Limit, maxNames)), maxListed), c.Children)
	if err != nil {
		return nil, err
	}
	if len(found.Names) == 0 && !found.Withheld && r.After == "" && len(dir) > 0 {
		return nil, &engine.NotFoundError{What: "directory"}
	}
	names, cut := fitting(found.Names, maxNamesBytes)
	return &conclavev1.ScanSecretsResponse{Names: names, More: found.More || cut, Withheld: found.Withheld}, nil
}

// fitting returns as many names as fit into a response.
func fitting(names []string, room int) (some []string, cut bool) {
	for i, name := range names {
		if room -= len(name) + 8; room < 0 {
			return names[:i], true
		}
	}
	return names, false
}

// getMetadata describes a secret and its versions, without their data.
func (e *Engine) getMetadata(c *engine.Call, r *conclavev1.GetMetadataRequest) (*conclavev1.GetMetadataResponse, error) {
	p, err := e.path(r.Path)
	if err != nil {
		return nil, err
	}
	d, err := describe(c, p)
	if err != nil {
		return nil, err
	}
	m := &conclavev1.SecretMetadata{
		Path: r.Path, CurrentVersion: d.head.Current, OldestVersion: d.head.Oldest, MaxVersions: d.own,
		CasRequired: d.settings.CasRequired, DeleteVersionAfter: d.settings.DeleteVersionAfter, CustomMetadata: d.settings.CustomMetadata,
		CreatedAt: timestamp(d.head.Created), UpdatedAt: timestamp(d.head.Updated),
	}
	for _, v := range d.versions {
		m.Versions = append(m.Versions, versionInfo(v.number, v.Version))
	}
	return &conclavev1.GetMetadataResponse{Metadata: m}, nil
}
