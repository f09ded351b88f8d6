package guides

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

const partnersPath = "sys/partners/"

var partner = &Guide{Name: "partner", Title: "Partner", Task: taskIssue, Page: "/ui/access/partners", PageLabel: "See the partners",
	Summary: "Let a third party read some secrets until a date, from its own networks",
	Example: "--name acme --secret secret/acme/ --purpose 'sends our invoices' --sponsor ann",
	Fields: []Field{
		{Name: "name", Label: "Name", Example: "acme", format: aName},
		{Name: "secret", Label: "May read", Help: "A secret, or a folder with a final slash.", Example: "secret/acme/", format: aPath},
		{Name: "until", Label: "Access expires after", Kind: Choice, Default: "90d",
			options: options("7d", "7 days", "30d", "30 days", "90d", "90 days", "365d", "1 year")},
		{Name: "purpose", Label: "Purpose"},
		{Name: "sponsor", Label: "Sponsor", Help: "Who in your organisation is responsible."},
		{Name: "networks", Label: "Allowed networks", Help: "By default, any. Separate several with commas.", Example: "198.51.100.0/24", Optional: true},
		{Name: "rate", Label: "Requests per hour", Help: "By default, unlimited.", Optional: true, Advanced: true, format: aNumber},
	},
	Configured: keysOf(partnersPath),
	open: func(e *edit) {
		terms := e.record(partnersPath+e.Name, patched).bind("until", "until", "purpose", "purpose", "sponsor", "sponsor", "networks", "networks")
		terms.custom("rate", without([]string{terms.text("rate")}, []string{"0"}), func(r *run, body object) error {
			body["rate"] = cmp.Or(r.get("rate"), "0")
			return nil
		})
	},
	check: func(r *run) error {
		if _, err := addPartner(r); err != nil {
			return err
		}
		r.passed("The terms are valid, and you may share these secrets.")
		_, listing, err := partnerPaths(r)
		if err != nil {
			return err
		}
		dir, name := path.Split(listing)
		names, err := r.List(dir)
		if name != "" {
			names = slices.DeleteFunc(names, func(other string) bool { return other != name })
		}
		if len(names) == 0 {
			r.warn("Nothing is stored at %s. A folder needs a final slash.", r.get("secret"))
		} else {
			r.passed("The partner could read: %s.", listed(names))
		}
		return err
	},
	apply: func(r *run) error {
		token, err := addPartner(r)
		r.changed("Added the partner %s.", r.get("name"))
		r.next("Send the token to the partner over a secure channel. It is shown only once.")
		r.out.Snippets = append(r.out.Snippets, Snippet{Title: "Token", Text: token, Secret: true})
		return err
	},
}

// partnerPaths returns the API paths that read and list what the partner gets.
func partnerPaths(r *run) (read, listing string, _ error) {
	var mounts map[string]struct{ Options map[string]string }
	err := r.Read("sys/mounts", &mounts)
	read, listing = r.get("secret"), r.get("secret")
	for mount, m := range mounts {
		if rest, ok := strings.CutPrefix(r.get("secret"), mount); ok && m.Options["version"] == "2" {
			read, listing = kvapi.DataPath(mount, rest), kvapi.MetadataPath(mount, rest)
		}
	}
	if strings.HasSuffix(read, "/") {
		read += "*"
	}
	return read, listing, err
}

func addPartner(r *run) (token string, _ error) {
	at := partnersPath + r.get("name")
	read, _, err := partnerPaths(r)
	if err != nil {
		return "", err
	}
	if err := r.unused(at); err != nil {
		return "", err
	}
	token, err = r.cluster.Send(at, object{"paths": []string{read}, "until": r.get("until"), "purpose": r.get("purpose"), "sponsor": r.get("sponsor"),
		"networks": r.get("networks"), "rate": cmp.Or(r.get("rate"), "0")})
	if err == nil || r.Uncertain(err) {
		r.Undo(at, func(api steps.API) error {
			errEnd := api.Write(at+"/end", nil, nil)
			errDelete := api.Delete(at) // the partner may have ended although the response was lost
			return cmp.Or(errEnd, errDelete)
		})
	}
	return token, err
}
