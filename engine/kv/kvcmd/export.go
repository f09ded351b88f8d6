package kvcmd

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/format/dotenv"
	"github.com/conclave-secrets/conclave/internal/format/kubesecret"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// On a terminal nothing is exported without --show. A masked export would look complete, and could be pasted into a file.

// ExportCommand is "conclave kv export".
func ExportCommand(inv *cli.Invocation) *cobra.Command {
	var as string
	reveal := false
	cmd := &cobra.Command{
		Use:   "export PATH [FILE]",
		Short: "Export secrets to a .env, JSON, YAML or Kubernetes file",
		Long: `Export a secret to a file or to standard output, as .env, JSON, YAML or a Kubernetes Secret.
'conclave kv import' reads it back.

If PATH ends in a slash, as in app/ or / for all, it is a directory, and all secrets below it are
exported. That needs the scan capability. A .env file can hold only one secret.

The file is replaced atomically, and only its owner can read it. On a terminal, values are shown
only with --show.`,
		Example: `  conclave kv export app/db .env
  conclave kv export app/db --as kubernetes | kubectl apply -f -
  conclave kv export app/ app.json
  conclave kv export app/db --show`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 2 {
				return nil
			}
			return cli.ExactArgs("PATH")(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error {
			if err := checkFileFormat(as, exportFormats); err != nil {
				return err
			}
			if err := cli.Filled("PATH", args[0], "write /"); err != nil {
				return err
			}
			file := "-"
			if len(args) == 2 {
				file = args[1]
			}
			if file == "-" && inv.OutIsTerminal && !reveal {
				return exit.UsageError("Name a file, as in 'conclave kv export "+show.ShellWord(args[0])+" .env', pipe the output, or add --show.",
					"an export would show the values on the terminal")
			}
			return export(inv, args[0], file, exportFormat(inv, file, as))
		},
	}
	cmd.Flags().BoolVar(&reveal, "show", false, "show the values on a terminal")
	addFileFlags(inv, cmd, &as, exportFormats)
	return cmd
}

// exportFormat returns the format from --as, from the file's name or, for standard output, from --format.
func exportFormat(inv *cli.Invocation, file, as string) string {
	switch {
	case as != "":
		return as
	case file != "-":
		return input.FormatOf(file, []byte("A=1")) // .env, unless the name implies another format
	case inv.Format != show.FormatTable:
		return inv.Format
	}
	return input.FileEnv
}

func export(inv *cli.Invocation, path, file, as string) error {
	if isDirectory(path) && as == input.FileEnv {
		return exit.UsageError("Export them one by one, or all with --as json, yaml or kubernetes.",
			"a .env file holds one secret, and %q is a directory", path)
	}
	return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		secrets, err := secretsAt(ctx, inv, c.Secrets, path)
		if err != nil {
			return err
		}
		text, err := formatSecrets(inv, path, secrets, as)
		if err != nil {
			return err
		}
		if file == "-" {
			return inv.Write(text)
		}
		if err := outfile.Write(file, text); err != nil {
			return exit.UsageError("Choose a file in a writable folder.", "writing the export: %w", err)
		}
		view := struct {
			File    string `json:"file"`
			As      string `json:"as"`
			Secrets int    `json:"secrets"`
		}{file, as, len(secrets)}
		return inv.Render(view, func(out io.Writer) {
			show.Row(out, "file", file)
			show.Row(out, "format", as)
			show.Row(out, "secrets", len(secrets))
		})
	})
}

// secretsAt reads one secret, under the name "", or all secrets below a directory, by their relative paths.
func secretsAt(ctx context.Context, inv *cli.Invocation, s client.Secrets, path string) (map[string]client.Secret, error) {
	if !isDirectory(path) {
		got, err := s.Get(ctx, path, client.GetOptions{})
		return map[string]client.Secret{"": got}, err
	}
	withheld := false
	page, err := allNames(ctx, strings.Trim(path, "/"), func(ctx context.Context, path string, o client.ListOptions) (client.Page, error) {
		found, err := s.Scan(ctx, path, o)
		withheld = withheld || found.Withheld
		return found.Page, err
	})
	if err != nil {
		return nil, err
	}
	if withheld {
		show.Tell(inv.Err, "warning", "directories that the token may not scan are skipped")
	}
	found := make([]client.Secret, len(page.Names))
	shown := showCount(inv, "secrets", len(page.Names))
	err = eachConcurrently(ctx, len(page.Names), func(ctx context.Context, i int) error {
		got, err := s.Get(ctx, strings.TrimPrefix(path+page.Names[i], "/"), client.GetOptions{})
		if errors.Is(err, client.ErrNotFound) { // its current version is deleted
			err = nil
		}
		found[i] = got
		shown.add()
		return err
	})
	shown.End()
	out := map[string]client.Secret{}
	for i, secret := range found {
		if secret.Data != nil {
			out[page.Names[i]] = secret
		}
	}
	return out, err
}

// formatSecrets returns the contents of the export file.
func formatSecrets(inv *cli.Invocation, path string, secrets map[string]client.Secret, as string) ([]byte, error) {
	switch as {
	case input.FileEnv:
		return formatEnv(inv, secrets[""].Data)
	case input.FileKubernetes:
		return formatManifests(inv, path, secrets)
	}
	var view any = input.DataView(secrets[""].Data)
	if isDirectory(path) {
		all := map[string]any{}
		for name, secret := range secrets {
			all[name] = input.DataView(secret.Data)
		}
		view = all
	}
	var out bytes.Buffer
	if as == input.FileYAML {
		err := show.WriteYAML(&out, view)
		return out.Bytes(), err
	}
	encoder := json.NewEncoder(&out)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(view)
	return show.SpellOut(out.Bytes(), show.EscapeJSON), err
}

// formatEnv formats a .env file. Like an import, it warns about each line that other tools parse differently.
func formatEnv(inv *cli.Invocation, data client.Data) ([]byte, error) {
	var entries []dotenv.Entry
	for _, name := range slices.Sorted(maps.Keys(data)) {
		if data[name].Kind() == client.KindBinary {
			return nil, exit.UsageError("Use --as json, yaml or kubernetes.", "the field %q is binary, and a .env file holds only text", name)
		}
		entries = append(entries, dotenv.Entry{Name: name, Value: string(asText(inv, name, data[name]))})
	}
	text, err := dotenv.Format(entries)
	if err != nil {
		return nil, exit.UsageError("Use --as json, yaml or kubernetes.", "%w", err)
	}
	inv.Warn(dotenv.Warnings(text))
	return text, nil
}

// asText converts a value for formats that have only strings and bytes.
func asText(inv *cli.Invocation, name string, v client.Value) []byte {
	if v.Kind() == client.KindJSON {
		show.Tell(inv.Err, "warning",
			fmt.Sprintf("the field %q is a number or other JSON value; it is exported as text, and an import makes it a string", name))
		return []byte(show.Compact(v.Reveal()))
	}
	return v.Reveal()
}

var notInName = lazyregexp.New(`[^a-z0-9.-]+`)

// A manifestView is a Kubernetes Secret.
type manifestView struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Metadata   struct {
		Name string `json:"name"`
	} `json:"metadata"`
	Type string            `json:"type"`
	Data map[string]string `json:"data"` // base64
}

// formatManifests formats Kubernetes Secrets. Each is named after its path, or a single one after the path's last segment.
func formatManifests(inv *cli.Invocation, path string, secrets map[string]client.Secret) ([]byte, error) {
	var out bytes.Buffer
	taken := map[string]string{}
	for _, at := range slices.Sorted(maps.Keys(secrets)) {
		from := at
		if from == "" {
			from = path[strings.LastIndexByte(path, '/')+1:]
		}
		m := manifestView{APIVersion: "v1", Kind: "Secret", Data: map[string]string{}}
		m.Metadata.Name = strings.Trim(notInName.ReplaceAllString(strings.ToLower(from), "-"), "-.")
		if !kubesecret.ValidName(m.Metadata.Name) {
			return nil, exit.UsageError("Use --as json or yaml.", "%q cannot be turned into a Kubernetes Secret name", from)
		}
		if other, twice := taken[m.Metadata.Name]; twice {
			return nil, exit.UsageError("Export them one by one, or use --as json or yaml.", "%q and %q would both be the Secret %s",
				other, from, m.Metadata.Name)
		}
		taken[m.Metadata.Name] = from
		data := texts(secrets[at].Data)
		m.Type = kubesecret.Type(data, secrets[at].CustomMetadata)
		if err := kubesecret.Check(m.Type, data); err != nil {
			return nil, exit.UsageError("Change its fields or its custom metadata "+kubesecret.TypeKey+", or use --as json or yaml.", "Kubernetes would reject %q: %w", from, err)
		}
		for _, name := range slices.Sorted(maps.Keys(data)) {
			if !kubesecret.ValidKey(name) {
				return nil, exit.UsageError("Use --as json or yaml.",
					"the field %q is not a valid key in a Kubernetes Secret: use letters, digits, '_', '.' and '-'", name)
			}
			m.Data[name] = base64.StdEncoding.EncodeToString(asText(inv, name, secrets[at].Data[name]))
		}
		if len(taken) > 1 {
			out.WriteString("---\n")
		}
		if err := show.WriteYAML(&out, m); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}
