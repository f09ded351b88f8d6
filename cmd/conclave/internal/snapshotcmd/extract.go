package snapshotcmd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func snapshotExtract(inv *cli.Invocation) *cobra.Command {
	var path, mount string
	var put bool
	cmd := &cobra.Command{
		Use:   "extract FILE",
		Short: "Extract individual secrets from a snapshot",
		Long: `Read individual secrets from a snapshot: the one at --path, and all below it. The command reads key shares
from a prompt or standard input, and needs no cluster.

It prints the newest version of each secret that was not deleted at that time. With --put it prints no
values, and instead writes each secret into the cluster of --address, as a new version. Nothing else
changes there.`,
		Example: `  conclave backup extract conclave.snap --path app/db
  conclave backup extract conclave.snap --path app/ --put`,
		Args: cli.ExactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if put && cli.Changed(cmd, "path") {
				if err := cli.Filled("--path", path, "omit --path"); err != nil {
					return err
				}
			}
			return withSnapshot(args[0], func(f *os.File, file contents.File) error {
				shares, err := sharesFor(cmd.Context(), inv, file.Config.Threshold())
				if err != nil {
					return err
				}
				found, err := contents.Extract(rand.Reader, file, f, shares, mount, path)
				if err != nil {
					return explainSnapshot(err)
				}
				if len(found) == 0 {
					return exit.Fail(exit.NotFound, fmt.Errorf("the snapshot has no secret at %q in %s", path, mount),
						"List that mount's secrets with --path '', or choose another mount with --mount.")
				}
				if put {
					return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
						return putExtracted(ctx, inv, c.Secrets.At(mount), found)
					})
				}
				return renderExtracted(inv, found)
			})
		},
	}
	cmd.Flags().StringVar(&path, "path", "", "only the secret at `PATH`, and those below it")
	cmd.Flags().StringVar(&mount, "mount", "secret", "`PATH` of their mount")
	cmd.Flags().BoolVar(&put, "put", false, "write them to the cluster instead of printing them")
	return offer.OfferFiles(TakesLong(inv, cmd))
}

// extractedData converts a secret's fields to the client's type.
func extractedData(e contents.Secret) client.Data {
	out := client.Data{}
	for name, f := range e.Data {
		switch kind := f.GetKind().(type) {
		case *conclavev1.Field_Binary:
			out[name] = client.Binary(kind.Binary)
		case *conclavev1.Field_Json:
			out[name] = client.JSON([]byte(kind.Json))
		default:
			out[name] = client.Text(f.GetText())
		}
	}
	return out
}

type extractedView struct {
	Path      string         `json:"path"`
	Version   uint64         `json:"version"`
	CreatedAt string         `json:"created_at"`
	Data      map[string]any `json:"data"`
}

func renderExtracted(inv *cli.Invocation, found map[string]contents.Secret) error {
	var all []extractedView
	paths := slices.Sorted(maps.Keys(found))
	for _, path := range paths {
		e := found[path]
		all = append(all, extractedView{path, e.Version, show.Stamp(e.Created), input.DataView(extractedData(e))})
	}
	return inv.Render(all, func(out io.Writer) {
		show.Row(out, "PATH", "VERSION", "FIELD", "VALUE")
		for _, path := range paths {
			data := extractedData(found[path])
			for _, name := range slices.Sorted(maps.Keys(data)) {
				show.Row(out, path, found[path].Version, name, input.FieldCell(data[name]))
			}
		}
	})
}

// putExtracted writes as many secrets as it can, and reports the failures.
func putExtracted(ctx context.Context, inv *cli.Invocation, into client.Secrets, found map[string]contents.Secret) error {
	type written struct {
		Path    string `json:"path"`
		Version uint64 `json:"version"`
	}
	var done []written
	var failed error
	for _, path := range slices.Sorted(maps.Keys(found)) {
		made, err := into.Put(ctx, path, extractedData(found[path]), client.PutOptions{})
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		done = append(done, written{path, made.Version.Number})
	}
	err := inv.Render(done, func(out io.Writer) {
		for _, w := range done {
			show.Row(out, w.Path, fmt.Sprintf("version %d", w.Version))
		}
	})
	return errors.Join(failed, err)
}
