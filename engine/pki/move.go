package pki

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// relocated returns a URL of the mount at from as it is for the mount at to. It returns other URLs unchanged.
func relocated(address, from, to string) string {
	api := func(mount string) string { return (&url.URL{Path: "/v1/" + mount}).EscapedPath() }
	if before, after, found := strings.Cut(address+"/", api(from)); found {
		return strings.TrimSuffix(before+api(to)+after, "/")
	}
	return address
}

// moveURLs rewrites the URLs of the mount and its issuers, and names those that reach the mount in another way.
func moveURLs(c *engine.Call, change manifest.Change) (all []manifest.Reference, _ error) {
	move := func(path string, write func() error, lists ...[]string) {
		var changed, others []string
		for _, list := range lists {
			for i, old := range list {
				if list[i] = relocated(old, change.From, change.To); list[i] != old {
					changed = append(changed, list[i])
				} else if old != "" && !strings.HasPrefix(old, "{{cluster_") {
					others = append(others, old)
				}
			}
		}
		if changed != nil {
			all = append(all, manifest.Reference{Kind: "URLs", Path: path, Carried: true, Write: write,
				Detail: "rewritten to " + strings.Join(slices.Compact(changed), ", ") + "; update your own copy of the setting, too"})
		}
		if others != nil {
			all = append(all, manifest.Reference{Kind: "URLs", Path: path,
				Detail: strings.Join(slices.Compact(others), ", ") + " stay as they are: point what serves them at /v1/" + change.To})
		}
	}
	u, errURLs := urlSetting.load(c)
	cluster, errCluster := clusterSetting.load(c)
	issuers, err := loadIssuers(c)
	if err := cmp.Or(errURLs, errCluster, err); err != nil {
		return nil, err
	}
	move("config/urls", func() error { return urlSetting.put(c, u) }, u.IssuingCertificates, u.CRLs, u.OCSPServers)
	paths := []string{string(cluster.Path), string(cluster.AIAPath)}
	move("config/cluster", func() error {
		return clusterSetting.put(c, &clusterConfig{engine.Text(paths[0]), engine.Text(paths[1])})
	}, paths)
	for _, i := range issuers {
		move("issuer/"+i.ID, func() error { return i.put(c) }, i.IssuingCertificates, i.CRLs, i.OCSPServers)
	}
	return all, nil
}
