package scancmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/known"
	"github.com/conclave-secrets/conclave/scan/rules"
)

// scanKnown holds the flags and baselines for known findings.
type scanKnown struct {
	files  []string
	update bool
	root   string // the scanned folder, which may have baselines and ignore files; "": none

	own, whole *known.Set // for the scanned folder, and for its enclosing repository. whole is nil if they are the same.
	below      string     // the path from the repository's root
}

func (k *scanKnown) addFlags(cmd *cobra.Command) {
	f := cmd.PersistentFlags()
	f.StringSliceVar(&k.files, "baseline", nil, "`FILE` with findings to ignore: a baseline, an ignore file, "+
		"or a JSON report from gitleaks or Betterleaks (default: "+known.FileName+" in the scanned folder)")
	f.BoolVar(&k.update, "update-baseline", false, "add the findings to the baseline instead of reporting them")
}

// passes returns the filter that skips the baseline itself, and the files that the rules skip.
func (k *scanKnown) passes(set *rules.Set) func(string) bool {
	return func(path string) bool { return path == known.FileName || set.Passes(path) }
}

// folder returns the directory of the scan's baseline.
func (k *scanKnown) folder() string {
	if info, err := os.Stat(k.root); err == nil && !info.IsDir() {
		return filepath.Dir(k.root)
	}
	return k.root
}

// workingTree returns the root of the repository that contains a folder, and the folder's relative path; "": it is in none.
func workingTree(folder string) (top, below string) {
	folder, err := filepath.Abs(folder)
	if err != nil {
		return "", ""
	}
	for top = folder; ; top = filepath.Dir(top) {
		if _, err := os.Stat(filepath.Join(top, ".git")); err == nil {
			below, err = filepath.Rel(top, folder)
			if err != nil {
				return "", ""
			}
			return top, filepath.ToSlash(below)
		}
		if top == filepath.Dir(top) {
			return "", ""
		}
	}
}

// ownRules returns the file in which gitleaks looks for rules, or "" if there is none.
func (k *scanKnown) ownRules() string {
	if k.root == "" {
		return ""
	}
	for _, name := range []string{".gitleaks.toml", ".betterleaks.toml"} {
		path := filepath.Join(k.folder(), name)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// loadKnown reads the baselines and ignore files. For a part of a repository, the files at its root apply too.
func loadKnown(inv *cli.Invocation, k *scanKnown) error {
	folder := ""
	if k.root != "" {
		folder = k.folder()
	}
	var err error
	if k.own, err = readKnown(inv, k, folder); err != nil || folder == "" {
		return err
	}
	top, below := workingTree(folder)
	if below == "" || below == "." {
		return nil
	}
	k.below = below
	k.whole, err = readKnown(inv, k, top)
	return err
}

// has reports whether a finding is in a baseline or an ignore file.
func (k *scanKnown) has(f *scan.Finding) bool {
	return k.own.Has(f) || k.whole != nil && k.whole.Has(k.fromTop(f))
}

// moved reports whether a finding's value was moved into the cluster and may still be valid.
func (k *scanKnown) moved(f *scan.Finding) bool {
	return k.own.Moved(f) || k.whole != nil && k.whole.Moved(k.fromTop(f))
}

// fromTop returns a finding with its path relative to the repository's root.
func (k *scanKnown) fromTop(f *scan.Finding) *scan.Finding {
	named := *f
	if f.Place.Path != "" {
		named.Place.Path = k.below + "/" + f.Place.Path
	}
	return &named
}

// filesIn returns a folder's baselines and ignore files.
func filesIn(folder string) []string {
	var all []string
	for _, name := range append([]string{known.FileName}, known.IgnoreFiles...) {
		if info, err := os.Stat(filepath.Join(folder, name)); err == nil && info.Mode().IsRegular() {
			all = append(all, filepath.Join(folder, name))
		}
	}
	return all
}

// readKnown reads the files given in flags, and those in folder unless it is "".
func readKnown(inv *cli.Invocation, k *scanKnown, folder string) (*known.Set, error) {
	all := known.NewSet(time.Now())
	files := slices.Clone(k.files)
	if folder != "" {
		files = append(files, filesIn(folder)...)
		all.There = func(path string) bool {
			_, err := os.Lstat(filepath.Join(folder, filepath.FromSlash(path)))
			return err == nil
		}
	}
	for i, file := range files {
		text, err := bounded.Bulk.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) && k.update {
			continue // it is about to be created
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil, exit.Fail(exit.Usage, fmt.Errorf("reading the baseline %s: %w", file, err), "Check the name, or create one with --update-baseline.")
		}
		all.Odd = nil
		if err == nil {
			err = all.Add(text)
		}
		// The user did not name an ignore file that was found in the folder, so its contents must not fail the scan.
		if err != nil && i >= len(k.files) && slices.Contains(known.IgnoreFiles, filepath.Base(file)) {
			if len(all.Odd) == 0 {
				all.Odd = []string{err.Error()}
			}
			err = nil
		}
		if len(all.Odd) > 0 && err == nil {
			show.Tell(inv.Err, "", fmt.Sprintf("%s: %s, so it suppresses nothing.%s", show.Printable(file), all.Odd[0], more(len(all.Odd)-1, "line")))
		}
		if err != nil {
			return nil, exit.Fail(exit.Usage, fmt.Errorf("reading the baseline %s: %w", file, err),
				"Fix the file, or remove it and create a new one with --update-baseline.")
		}
	}
	return all, nil
}

// more returns a sentence about n more such items, or "" for none.
func more(n int, what string) string {
	if n == 0 {
		return ""
	}
	return " The same applies to " + show.Count(n, "more "+what) + "."
}

// printKnown prints warnings about baselines and ignore files that do not behave as expected.
func printKnown(inv *cli.Invocation, k *scanKnown, result *scan.Result, part bool) {
	if len(k.files) > 0 && !part && len(result.All) > 0 && k.own.Idle() && (k.whole == nil || k.whole.Idle()) {
		show.Tell(inv.Err, "warning",
			strings.Join(k.files, ", ")+" suppresses nothing: none of its findings occurs in this scan. Was it created in another folder?")
	}
	if result.Closed > 0 {
		show.Tell(inv.Err, "", fmt.Sprintf("Closed: %s whose value the cluster has revoked. "+
			"--update-baseline records that for scans without --store.", show.Count(result.Closed, "finding")))
	}
	moved := 0
	for _, f := range result.Findings {
		if f.Store.State != secretloc.Old && k.moved(f) {
			moved++
		}
	}
	if moved > 0 {
		show.Tell(inv.Err, "",
			fmt.Sprintf("For %s the value was moved into the cluster, but anyone with a copy of the history still has it. Rotate it at the provider. "+
				"'conclave scan --store' detects the rotation, and --update-baseline records it for later scans.", show.Count(moved, "finding")))
	}
}

// updateBaseline adds the findings to the first baseline, except for values that the cluster reports as in use.
func updateBaseline(inv *cli.Invocation, r *scanRequest, result *scan.Result) error {
	dead := slices.DeleteFunc(slices.Clone(result.All), func(f *scan.Finding) bool { return f.Store.Lives() || r.known.has(f) && !r.known.moved(f) })
	path, open, err := r.known.add(dead, func(*scan.Finding) string { return "" })
	if err != nil {
		return err
	}
	show.Tell(inv.Err, "", fmt.Sprintf("Added %s to %s. Later scans report only new findings.", show.Count(len(dead)-open, "finding"), path))
	living := 0
	for _, f := range result.All {
		if f.Store.Lives() {
			living++
		}
	}
	if living > 0 {
		show.Tell(inv.Err, "",
			fmt.Sprintf("Not added: %s whose value is stored in the cluster and still valid. Rotate it first.", show.Count(living, "finding")))
	}
	if open > 0 {
		show.Tell(inv.Err, "",
			fmt.Sprintf("Not added: %s whose value was moved into the cluster and may still be valid. Rotate it at the provider; "+
				"with --store, this command detects that.", show.Count(open, "finding")))
	}
	return nil
}

// add adds findings to the first baseline, each with a human-readable note. It returns its path, and how many of them stay open
// there.
func (k *scanKnown) add(findings []*scan.Finding, note func(*scan.Finding) string) (path string, open int, err error) {
	path = filepath.Join(k.folder(), known.FileName)
	if len(k.files) > 0 {
		path = k.files[0]
	}
	text, err := bounded.Bulk.ReadFile(path)
	var baseline *known.Baseline
	switch {
	case errors.Is(err, fs.ErrNotExist):
		baseline, err = known.New()
	case err == nil:
		baseline, err = known.Parse(text)
	}
	if err != nil {
		return "", 0, exit.Fail(exit.Usage, fmt.Errorf("reading the baseline %s: %w", path, err),
			"Only Conclave's own baseline files can be updated. Choose another file with --baseline.")
	}
	for _, f := range findings {
		if !baseline.Add(f, note(f)) {
			open++
		}
	}
	if text, err = baseline.Text(); err != nil {
		return "", 0, err
	}
	return path, open, outfile.Rewrite(path, text, 0o644)
}
