package input

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// FileCSV is the format of spreadsheets and of the exports of password managers. It can only be imported.
const FileCSV = "csv"

const maxTitleRows = 20 // above the header

// A csvRow is a record, and the line on which it starts.
type csvRow struct {
	line  int
	cells []string
	apart bool // it follows an empty row, or one with a single cell
}

// A csvTable is a header and the rows below it.
type csvTable struct {
	delimiter rune
	header    csvRow
	rows      []csvRow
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

// readCSV parses a table, and counts its rows in f. It rejects a row that it could only guess at, and no error quotes a cell.
func readCSV(raw []byte, f *Import) (csvTable, error) {
	decoded, err := textfile.Decode(raw)
	if err != nil {
		return csvTable{}, err
	}
	text := textfile.Lines(string(decoded))
	delimiter, header, rest := findHeader(text)
	if header.line == 0 {
		return csvTable{}, errors.New("it has no header row with a column for the secrets' names; add one, such as name,username,password, " +
			"or call that column name")
	}
	titles, err := titleLines(strings.SplitN(text, "\n", header.line)[:header.line-1], header, delimiter)
	if err != nil {
		return csvTable{}, err
	}
	for _, line := range titles {
		f.Rows++
		f.skip(line, "it is above the header in line %d", header.line)
	}
	if shapeOf(header.cells).score() == noHeader {
		f.note(header.line, "it has few known headings, but is read as the header; if it is data, add a header above it")
	}
	if slices.Equal(header.cells, keePassHeader) {
		rest = strings.NewReplacer(`\\`, `\`, `\"`, `""`).Replace(rest)
	}
	t := csvTable{delimiter: delimiter, header: header}
	r := csv.NewReader(strings.NewReader(rest))
	r.Comma, r.FieldsPerRecord = delimiter, -1
	if r.TrimLeadingSpace = delimiter != '\t' && strings.HasPrefix(header.cells[1], " "); r.TrimLeadingSpace {
		f.note(header.line, "a space follows the separator, so spaces at the start of a cell are removed unless they are in quotes")
	}
	err = t.readRows(r, lineEndings(string(decoded)), f)
	return t, err
}

var lineEnding = lazyregexp.New(`\r\n?|\n`)

func lineEndings(text string) (all []string) {
	for _, at := range lineEnding.FindAllStringIndex(text, -1) {
		all = append(all, text[at[0]:at[1]])
	}
	return all
}

// readRows reads what follows the header. endings has the original ending of each line.
func (t *csvTable) readRows(r *csv.Reader, endings []string, f *Import) error {
	h, next, single := headingsOf(t.header.cells), t.header.line+1, false
	for {
		cells, err := r.Read()
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return fmt.Errorf("line %d has a stray or unclosed quote; put the cell in quotes, and double each quote within it", t.header.line+wrong.StartLine)
		} else if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		line, _ := r.FieldPos(0)
		line += t.header.line
		row, shape := csvRow{line, cells, line > next || single}, shapeOf(cells)
		if shape.width() == 0 {
			continue
		}
		f.Rows++
		next, single = line+1+strings.Count(strings.Join(cells, ""), "\n"), shape.width() == 1
		if slices.Equal(headingsOf(trimCells(cells)), headingsOf(trimCells(t.header.cells))) {
			f.skip(line, "it repeats the header")
			continue
		}
		if err := t.check(h, row); err != nil {
			return err
		}
		if row.apart && len(t.rows) > 0 && shape.width() > 1 && shape.values == 0 {
			f.note(line, "it is set apart and has only words, but is read as data; if it is a header, put its table into a file of its own")
		} else if h.resemblesHeader(row) || h.movesSecrets(row) && (row.apart || h.replacesSecrets(row)) {
			f.note(line, "it resembles a header, but is read as data; if it is one, put its table into a file of its own")
		}
		if slices.ContainsFunc(endings[line-1:next-2], func(e string) bool { return e != "\n" && e != endings[t.header.line-1] }) {
			f.note(line, "a cell has a carriage return, which is stored as a newline; use JSON to keep it")
		}
		t.rows = append(t.rows, row)
	}
}

// check rejects a row that does not belong below the header.
func (t *csvTable) check(h headings, row csvRow) error {
	second := h.startsTable(row)
	if len(trimCells(row.cells)) == 1 { // a header may have another delimiter
		second = strings.ContainsFunc(csvDelimiters, func(d rune) bool { return shapeOf(cellsOf(row.cells[0], d)).score() == certainHeader })
	}
	if second {
		return fmt.Errorf("line %d looks like the header of a second table, with other columns than line %d; put each table into a file of its own",
			row.line, t.header.line)
	}
	for i, cell := range row.cells {
		if strings.TrimSpace(cell) != "" && heading(t.header.at(i)) == "" {
			return fmt.Errorf("line %d has a value in column %d, which has no heading; add one, or put a value that contains %q in quotes",
				row.line, i+1, t.delimiter)
		}
	}
	return nil
}

// trimCells removes the empty cells at the end of a row.
func trimCells(cells []string) []string {
	for len(cells) > 0 && strings.TrimSpace(cells[len(cells)-1]) == "" {
		cells = cells[:len(cells)-1]
	}
	return cells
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
