package main

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// sets maps each data set to its label reader, which also returns the directory to scan. Label paths are relative to it.
var sets = map[string]func(dir string) (labels []label, root string, err error){
	"fake-leaks":     fakeLeaks,
	"creddata":       credData(func(secrets, labels int) bool { return true }),
	"creddata-small": credData(func(secrets, labels int) bool { return secrets >= 10 && labels <= 100 }),
	"credsweeper":    credSweeper,
	"secretlint":     secretlint,
}

// fakeLeaks reads github.com/leaktk/fake-leaks: a file below a folder "valid" has a secret, and one below "invalid"
// has none.
func fakeLeaks(dir string) ([]label, string, error) {
	var labels []label
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == ".git":
			return fs.SkipDir
		case !entry.Type().IsRegular():
			return nil
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		folders := strings.Split(name, "/")
		folders = folders[:len(folders)-1]
		if valid := slices.Contains(folders, "valid"); valid || slices.Contains(folders, "invalid") {
			labels = append(labels, label{path: name, secret: valid})
		}
		return nil
	})
	if err == nil && len(labels) == 0 {
		err = fmt.Errorf("%s has no files below folders named valid or invalid", dir)
	}
	return labels, dir, err
}

// credSweeper reads the test samples of github.com/Samsung/CredSweeper. output.json lists the true findings, and
// no_filters_no_ml.json the candidates before filtering. The difference is labeled as not secret.
func credSweeper(dir string) ([]label, string, error) {
	secrets, err := sampled(dir, "output.json")
	if err != nil {
		return nil, "", err
	}
	candidates, err := sampled(dir, "no_filters_no_ml.json")
	if err != nil {
		return nil, "", err
	}
	var labels []label
	seen := map[string]bool{} // only a value's first occurrence counts
	for _, s := range secrets {
		if s.secret = !s.information; s.secret && !seen[s.value] {
			seen[s.value] = true
			labels = append(labels, s.label)
		}
	}
	for _, c := range candidates {
		if !seen[c.value] && !slices.ContainsFunc(secrets, func(s sample) bool { return s.overlaps(c.label) }) {
			seen[c.value] = true
			labels = append(labels, c.label)
		}
	}
	return labels, dir, nil
}

// A sample is a label with its value.
type sample struct {
	label
	value       string
	information bool // labeled as information, such as an identifier or address
}

// sampled reads one such list. It skips values that do not appear as plain text, such as those in Word documents.
func sampled(dir, list string) ([]sample, error) {
	text, err := os.ReadFile(filepath.Join(dir, "tests", "data", list))
	if err != nil {
		return nil, err
	}
	var all []struct {
		Severity string `json:"severity"`
		Lines    []struct {
			Path   string `json:"path"`
			Number int    `json:"line_num"`
			Value  string `json:"value"`
		} `json:"line_data_list"`
	}
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, fmt.Errorf("%s: %w", list, err)
	}
	files := map[string][]string{}
	var samples []sample
	for _, found := range all {
		if len(found.Lines) == 0 {
			continue
		}
		l := label{path: path.Clean(filepath.ToSlash(found.Lines[0].Path))}
		if _, known := files[l.path]; !known {
			file, _ := os.ReadFile(filepath.Join(dir, filepath.FromSlash(l.path))) // fails for a path inside an archive
			files[l.path] = strings.Split(string(file), "\n")
		}
		for _, at := range found.Lines {
			if lines := files[l.path]; at.Number < 1 || at.Number > len(lines) || !strings.Contains(lines[at.Number-1], at.Value) {
				continue
			}
			if l.first == 0 || at.Number < l.first {
				l.first = at.Number
			}
			l.last = max(l.last, at.Number)
		}
		if l.first > 0 {
			samples = append(samples, sample{l, found.Lines[0].Value, found.Severity == "info"})
		}
	}
	return samples, nil
}

// credData reads github.com/Samsung/CredData. The tables in meta/ label lines of the files that download_data.py puts into data/.
// It skips repositories that were not downloaded, and those that wanted rejects by their counts of secrets and labels.
func credData(wanted func(secrets, labels int) bool) func(dir string) ([]label, string, error) {
	return func(dir string) ([]label, string, error) { return readCredData(dir, wanted) }
}

func readCredData(dir string, wanted func(secrets, labels int) bool) ([]label, string, error) {
	root := filepath.Join(dir, "data")
	tables, err := filepath.Glob(filepath.Join(dir, "meta", "*.csv"))
	if err != nil {
		return nil, "", err
	}
	var labels []label
	for _, table := range tables {
		_, err := os.Stat(filepath.Join(root, strings.TrimSuffix(filepath.Base(table), ".csv")))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, "", err
		}
		file, err := os.Open(table)
		if err != nil {
			return nil, "", err
		}
		of, err := credDataTable(file, wanted)
		file.Close()
		if err != nil {
			return nil, "", fmt.Errorf("%s: %w", table, err)
		}
		for _, l := range of {
			if _, err := os.Stat(filepath.Join(root, filepath.FromSlash(l.path))); err != nil {
				return nil, "", fmt.Errorf("a labelled file is missing, so run download_data.py again: %w", err)
			}
		}
		labels = append(labels, of...)
	}
	if len(labels) == 0 {
		return nil, "", fmt.Errorf("%s has no such labels in meta/ for files in data/: run download_data.py there", dir)
	}
	return labels, root, nil
}

// names lists CredData's categories for identifiers and other public values. They are labeled as secrets but grant no access, so
// their labels are ignored.
var names = map[string]bool{"UUID": true, "Nonce": true, "Salt": true, "AWS S3 Bucket": true, "Firebase Domain": true, "Tencent WeChat API App ID": true}

func namesOnly(categories string) bool {
	for category := range strings.SplitSeq(categories, ":") {
		if !names[category] {
			return false
		}
	}
	return true
}

// credDataTable reads one table. A line can have several labels, one for each value in it. It has a secret if one of
// them is.
func credDataTable(table io.Reader, wanted func(secrets, labels int) bool) ([]label, error) {
	rows, err := csv.NewReader(table).ReadAll()
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, errors.New("the table is empty")
	}
	column := map[string]int{}
	for i, name := range rows[0] {
		column[name] = i
	}
	for _, name := range []string{"FilePath", "LineStart", "LineEnd", "GroundTruth", "Category"} {
		if _, has := column[name]; !has {
			return nil, fmt.Errorf("the table has no column %s", name)
		}
	}
	var secrets, others []label
	found := 0
	for i, row := range rows[1:] {
		first, err := strconv.Atoi(row[column["LineStart"]])
		if err != nil {
			return nil, fmt.Errorf("row %d: %w", i+2, err)
		}
		last, err := strconv.Atoi(row[column["LineEnd"]])
		if err != nil {
			return nil, fmt.Errorf("row %d: %w", i+2, err)
		}
		l := label{path: strings.TrimPrefix(row[column["FilePath"]], "data/"), first: first, last: last}
		switch truth := row[column["GroundTruth"]]; truth {
		case "T":
			found++
			if namesOnly(row[column["Category"]]) {
				continue
			}
			l.secret = true
			secrets = append(secrets, l)
		case "F", "X": // X is an example or a placeholder
			others = append(others, l)
		default:
			return nil, fmt.Errorf("row %d: GroundTruth is %q, not T, F or X", i+2, truth)
		}
	}
	if !wanted(found, len(rows)-1) {
		return nil, nil
	}
	var labels []label
	for _, l := range append(secrets, others...) {
		if !slices.ContainsFunc(labels, func(known label) bool { return known == l || known.secret && !l.secret && known.overlaps(l) }) {
			labels = append(labels, l)
		}
	}
	return labels, nil
}
