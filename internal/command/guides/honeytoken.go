package guides

import (
	"cmp"
	"slices"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/secret/decoy"
)

const honeyPath = "sys/alerts/honey"

type honeyMark struct {
	Path string `json:"secret_path"`
	Read string `json:"read_path"`
}

var honeytoken = &Guide{Name: "honeytoken", Title: "Honeytoken", Task: taskOperate, Page: "/ui/alerts", PageLabel: "See the alerts",
	Summary: "Plant a decoy secret that raises a critical alert when anybody reads it",
	Example: "--secret secret/legacy/aws-admin --like aws",
	Fields: []Field{
		{Name: "secret", Label: "Path", Help: "An unused one that looks worth reading, and that no application loads with its folder.",
			Example: "secret/legacy/aws-admin", format: aPath},
		{Name: "like", Label: "Looks like", Kind: Choice, Default: "aws",
			options: options("aws", "An AWS access key", "database", "A database login", "api", "An API key")},
		{Name: "note", Label: "Note", Help: "Only administrators see it.", Optional: true},
	},
	Configured: honeytokens,
	check: func(r *run) error {
		if _, err := markHoneytoken(r); err != nil {
			return err
		}
		r.passed("Nothing is stored at %s, and it can be marked.", r.get("secret"))
		return r.checkChannels("its alert", false)
	},
	apply: func(r *run) error {
		mark, err := markHoneytoken(r) // first, so that the secret never exists unmarked
		if err != nil {
			return err
		}
		bait := decoy.For(r.get("like"), "")
		if mark.Read != mark.Path { // kv version 2
			bait = object{"data": bait, "options": object{"cas": 0}}
		}
		r.changed("Wrote a decoy to %s. Each attempt to read it raises a critical alert.", mark.Path)
		return r.Write(mark.Read, bait, nil)
	},
}

func honeytokens(api steps.API) (paths []string, _ error) {
	var all struct{ Honey []honeyMark }
	err := api.Read(honeyPath, &all)
	for _, h := range all.Honey {
		paths = append(paths, h.Path)
	}
	return paths, err
}

func markHoneytoken(r *run) (mark honeyMark, _ error) {
	before, err := honeytokens(r)
	if err != nil {
		return mark, err
	}
	if slices.Contains(before, r.get("secret")) {
		return mark, &steps.ExistsError{Path: r.get("secret")}
	}
	err = r.Change(honeyPath, object{"secret_path": r.get("secret"), "note": r.get("note"), "fresh": true}, &mark, func(api steps.API) error {
		if slices.Contains(before, mark.Path) { // under another spelling
			return nil
		}
		return api.Write(honeyPath+"/unmark", object{"secret_path": cmp.Or(mark.Path, r.get("secret"))}, nil)
	})
	return mark, err
}

// checkChannels reports who hears of something: through all channels, or those that send access requests.
func (r *run) checkChannels(what string, approvals bool) error {
	all, err := r.List(channelsPath)
	var sending []string
	for i := 0; err == nil && i < len(all); i++ {
		var channel struct{ Approvals bool }
		err = r.Read(channelsPath+all[i], &channel)
		if channel.Approvals || !approvals {
			sending = append(sending, all[i])
		}
	}
	if sending == nil {
		r.warn("No alert channel would send %s, so only the web UI and the CLI would show it. Set up an alert channel.", what)
	} else {
		r.passed("These channels would send %s: %s.", what, listed(sending))
	}
	return err
}
