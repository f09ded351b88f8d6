package kv

import (
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// keys lists a directory, up to the limit of a listing.
func (e *Engine) keys(c *engine.Call, r *engine.ListRequest) (*engine.ListAnswer, error) {
	names, err := e.page(c, r, e.maxKeys())
	return &engine.ListAnswer{Keys: names}, err
}

// scan lists all secrets below a directory.
func (e *Engine) scan(c *engine.Call, r *engine.ListRequest) (*engine.ListAnswer, error) {
	names, err := r.Scan(c, e.maxKeys(), e.MaxPathBytes, c.Children)
	return &engine.ListAnswer{Keys: names}, err
}

func (e *Engine) page(c *engine.Call, r *engine.ListRequest, bound int) ([]string, error) {
	return r.Page(c, bound, func(after string, limit int) ([]string, bool, error) { return e.list(c, r.Path, after, limit) })
}

type detailedResponse struct {
	Keys    []string                     `json:"keys"`
	KeyInfo map[string]*metadataResponse `json:"key_info" doc:"the metadata of each secret in keys; directories have none"`
}

func (k v2) listRoutes() []engine.Route {
	list := engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: "metadata/{path*}",
		Summary: "list the secrets and directories in a directory"}, k.keys)
	scan := engine.NewRoute(engine.Route{Verb: engine.VerbScan, Path: "metadata/{path*}", Summary: scanSummary}, k.scan)
	return []engine.Route{
		engine.WithMethod(list, conclavev1.Secrets_List_FullMethodName, k.listPage, nil),
		engine.WithMethod(scan, conclavev1.Secrets_Scan_FullMethodName, k.scanPage, nil),
		engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: "detailed-metadata/{path*}",
			Summary: "list a directory, with the metadata of the secrets directly in it"},
			func(c *engine.Call, r *engine.ListRequest) (*detailedResponse, error) {
				names, err := k.page(c, r, k.maxDetailed())
				return k.detailed(c, r.Path, names, err)
			}),
		engine.NewRoute(engine.Route{Verb: engine.VerbScan, Path: "detailed-metadata/{path*}",
			Summary: scanSummary + ", with their metadata"},
			func(c *engine.Call, r *engine.ListRequest) (*detailedResponse, error) {
				names, err := r.Scan(c, k.maxDetailed(), k.MaxPathBytes, c.Children)
				return k.detailed(c, r.Path, names, err)
			}),
	}
}

const scanSummary = "list the secrets below a directory, at any depth"

// maxDetailed limits a listing with metadata to the length of a page for a message, because it reads every
// version of every secret.
func (k v2) maxDetailed() int { return min(maxListed, k.maxKeys()) }

// detailed adds metadata to the names of secrets in a directory. If err is not nil, it returns that.
func (k v2) detailed(c *engine.Call, directory string, names []string, err error) (*detailedResponse, error) {
	if err != nil {
		return nil, err
	}
	dir, err := engine.ParseDirectory(directory, k.MaxPathBytes)
	if err != nil {
		return nil, err
	}
	out := &detailedResponse{Keys: names, KeyInfo: map[string]*metadataResponse{}}
	for _, name := range names {
		if strings.HasSuffix(name, "/") {
			continue
		}
		p := append(dir[:len(dir):len(dir)], strings.Split(name, "/")...)
		if out.KeyInfo[name], err = describeMetadata(c, p); err != nil {
			return nil, err
		}
	}
	return out, nil
}
