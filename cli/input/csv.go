package input

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// FileCSV is the format of spreadsheets and of the exports of password managers. It can only be imported.
const FileCSV = "csv"

const maxTitleRows = 20 // above the header

// A csvRow is a record, and the line on which it starts.
type csvRow struct {
	line  int
	cells []string
}

// A csvTable is a header and the rows below it.
type csvTable struct {
	header csvRow
	rows   []csvRow
}

// isCSV detects CSV by a file's name, or else by its header.
func isCSV(file string, text []byte) bool {
	if ext := strings.ToLower(path.Ext(file)); ext == ".csv" || ext == ".tsv" {
		return true
	} else if ext == ".json" || !unlikeJSON(text) {
		return false
	}
	decoded, _ := textfile.Text(text) // unlikeJSON has decoded it
	_, header, _ := findHeader(decoded)
	return header.line > 0 && (FormatOf(file, text) == FileJSON || strings.HasPrefix(decoded, "sep="))
}

// findHeader returns the delimiter and the row that look most like a header, and the text below that row. The line is 0 if there is none.
func findHeader(text string) (delimiter rune, header csvRow, rest string) {
	best, number := 0, 0
	for line := range strings.Lines(text) {
		if number++; number > maxTitleRows+1 || best >= certainHeader {
			break
		}
		text = text[len(line):]
		for _, d := range ",;\t|" {
			r := csv.NewReader(strings.NewReader(line))
			r.Comma, r.LazyQuotes = d, true
			cells, err := r.Read()
			if score := headerScore(cells); err == nil && score > best {
				best, delimiter, header, rest = score, d, csvRow{number, cells}, text
			}
		}
	}
	return delimiter, header, rest
}

// readCSV parses a table. It rejects a row that it could only guess at, and no error quotes a cell.
func readCSV(raw []byte) (csvTable, error) {
	text, err := textfile.Text(raw)
	if err != nil {
		return csvTable{}, err
	}
	delimiter, header, rest := findHeader(text)
	if header.line == 0 {
		return csvTable{}, errors.New("it has no header row with a column for the secrets' names; add one, such as name,username,password")
	}
	if slices.Equal(header.cells, keePassHeader) {
		rest = strings.NewReplacer(`\\`, `\`, `\"`, `""`).Replace(rest)
	}
	t := csvTable{header: header}
	r := csv.NewReader(strings.NewReader(rest))
	r.Comma, r.FieldsPerRecord = delimiter, -1
	r.TrimLeadingSpace = delimiter != '\t' && strings.HasPrefix(header.cells[1], " ") // typed as "name, password"
	for {
		cells, err := r.Read()
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return t, fmt.Errorf("line %d has a stray or unclosed quote; put the cell in quotes, and double each quote within it", header.line+wrong.StartLine)
		} else if err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return t, err
		}
		line, _ := r.FieldPos(0)
		row := csvRow{header.line + line, cells}
		for i, cell := range cells {
			if strings.TrimSpace(cell) != "" && heading(header.at(i)) == "" {
				return t, fmt.Errorf("line %d has a value in column %d, which has no heading; add one, or put a value that contains %q in quotes",
					row.line, i+1, delimiter)
			}
		}
		if strings.TrimSpace(strings.Join(cells, "")) != "" && !slices.Equal(cells, header.cells) {
			t.rows = append(t.rows, row)
		}
	}
}

// keePassHeader is that of KeePass's own CSV format, which escapes quotes with a backslash.
var keePassHeader = []string{"Account", "Login Name", "Password", "Web Site", "Comments"}

// at returns a cell, or "" if the row has no such column.
func (r csvRow) at(column int) string {
	if column < 0 || column >= len(r.cells) {
		return ""
	}
	return r.cells[column]
}
