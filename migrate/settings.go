package migrate

import (
	"context"
	"maps"
	"slices"
	"strings"
)

const headerDir = "sys/config/auditing/request-headers"

// auditedHeaders copies the request headers that the audit log records.
func (p *pass) auditedHeaders(ctx context.Context) {
	if !p.wants(headerDir) {
		return
	}
	var from, to struct{ Headers map[string]fields }
	p.unseen(ctx, headerDir, p.Source.read(ctx, headerDir, &from))
	if len(from.Headers) == 0 {
		return
	}
	if _, err := p.target.has(ctx, headerDir, &to); err != nil {
		p.unseenHere(ctx, headerDir, err)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(from.Headers)) {
		path, send := headerDir+"/"+name, from.Headers[name].only("hmac")
		has, exists := to.Headers[name]
		changed, err := false, error(nil)
		if differs := differences(send, has); !exists || differs != "" {
			changed, err = p.settle(path, differs, func() error { return p.target.write(ctx, path, send) })
		}
		p.note(ctx, Settings, path, changed, err)
	}
}

// unseenHere records that a setting is not copied because the cluster does not show it. Vault has some audited headers by default, so
// a token without sudo there must not fail the run.
func (p *pass) unseenHere(ctx context.Context, path string, err error) {
	if f := findingOf(err); f != nil && f.State == Denied {
		p.leave(path, "it is not copied, because "+f.Why, f.Next)
	} else {
		p.note(ctx, Settings, path, false, err)
	}
}

// autoTidy is the row of a pki mount's periodic deletion of expired certificates.
var autoTidy = row{path: "config/auto-tidy", kind: Settings, lacks: otherTidying,
	initial: fields{"enabled": false, "interval_duration": "12h", "safety_buffer": "72h", "tidy_cert_store": false, "tidy_revoked_certs": false}}

// otherTidying removes the settings that the cluster lacks, and names the operations among them that are turned on.
func otherTidying(f fields) (why, next string) {
	var on []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if !slices.Contains([]string{"enabled", "interval_duration", "safety_buffer", "tidy_cert_store", "tidy_revoked_certs"}, name) {
			if f[name] == true {
				on = append(on, name)
			}
			delete(f, name)
		}
	}
	if f["tidy_cert_store"] != true && f["tidy_revoked_certs"] != true {
		f["enabled"] = false // the cluster rejects a schedule that would delete nothing
	}
	if len(on) == 0 {
		return "", ""
	}
	return "auto-tidy deletes only certificates here, and does not have " + strings.Join(on, ", "), "Delete expired issuers yourself, if you rely on that."
}
