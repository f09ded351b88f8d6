package auditcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// clusterAnchors fetches the cluster's anchors for the log in files. Call it before reading the files, so that every anchored
// record is already in them.
func clusterAnchors(inv *cli.Invocation, files []string) (heads []audit.Head, err error) {
	node, _, err := audit.Origin(audit.Disk, files)
	if err != nil {
		return nil, exit.Fail(exit.Server, err, "Check that the file is readable.")
	}
	if node == "" {
		return nil, exit.Fail(exit.Conflict, fmt.Errorf("no header in %s can be read, so the node of this log is unknown", strings.Join(files, ", ")),
			"Verify it without --cluster to see the damage.")
	}
	err = inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		var known struct {
			Nodes map[string][]struct {
				Seq  uint64
				Hash audit.Hash
				Time time.Time
			}
		}
		if err := answers.Read(ctx, c, "sys/audit/anchors", nil, &known); err != nil {
			return err
		}
		for _, a := range known.Nodes[node] {
			heads = append(heads, audit.Head{Seq: a.Seq, Hash: a.Hash})
		}
		return nil
	})
	if err == nil && len(heads) == 0 {
		err = exit.Fail(exit.NotFound, fmt.Errorf("the cluster has no anchor of the log of node %s", node),
			"A new node's first anchor takes a few seconds. Otherwise, check whether the node is a member of this cluster: conclave operator members.")
	}
	return heads, err
}

// auditHashPath is where nodes hash values.
const auditHashPath = "sys/audit-hash/"

// auditHash asks a node to hash a value as the audit log does.
func auditHash(inv *cli.Invocation, value string) (hash string, err error) {
	err = inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		var out struct{ Hash string }
		if err := answers.Write(ctx, c, auditHashPath+"file", map[string]string{"input": value}, &out); err != nil {
			return err
		}
		hash = out.Hash
		return nil
	})
	return hash, err
}

// readValue reads the value to hash. A prompt has no trailing newline to keep.
func readValue(inv *cli.Invocation, exact bool) (string, error) {
	if !exact || inv.InIsTerminal {
		return inv.Credential("value", "")
	}
	value, err := bounded.Credential.Read(inv.In, bounded.Stdin)
	if err == nil && (len(value) == 0 || !utf8.Valid(value)) {
		err = errors.New("it is empty, or not UTF-8")
	}
	if err != nil {
		return "", exit.Fail(exit.Usage, fmt.Errorf("reading the value: %w", err), "Pipe in the text as it was stored.")
	}
	return string(value), nil
}

func auditHashCommand(inv *cli.Invocation) *cobra.Command {
	var path string
	var exact bool
	cmd := &cobra.Command{
		Use:   "hash",
		Short: "Print the hash that represents a value in audit logs",
		Long: `Reads a value from standard input or the prompt, ignores a trailing newline, and prints its keyed
hash for 'conclave audit query --value-hash'. The key never leaves the nodes.

In audit records a value's hash differs for each path, to prevent guessing attacks. With
--path the command prints the hash for one path, to search for it in copies of the log.`,
		Example: `  printf %s "$LEAKED" | conclave audit hash
  printf %s "$LEAKED" | conclave audit hash --path secret/data/app`,
		Args: cli.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			value, err := readValue(inv, exact)
			if err != nil {
				return err
			}
			hash, err := auditHash(inv, value)
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("path") {
				hash = audit.HashAt(hash, path)
			}
			return inv.Render(map[string]string{"hash": hash}, func(w io.Writer) { show.Row(w, hash) })
		},
	}
	cmd.Flags().StringVar(&path, "path", "", "print the hash as it appears in records for this `PATH`")
	cmd.Flags().BoolVar(&exact, "exact", false, "hash standard input byte for byte, with its trailing newline, as for a PEM file")
	return cmd
}
