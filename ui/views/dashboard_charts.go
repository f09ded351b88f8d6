package views

import (
	"fmt"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file lays out charts. Horizontal positions are percentages and vertical ones pixels, so a chart fills any width while its text
// keeps its size. Colours are classes, because the content security policy forbids style attributes. Screen readers and keyboards
// get each chart's table instead of its picture.

// A chartLabel is a text, or a time that the script formats in the user's time zone.
type chartLabel struct {
	Text string
	At   string // RFC 3339
	As   string // see localFormats in page.js
}

func chartTime(t time.Time, as string) chartLabel {
	layout := map[string]string{"clock": "15:04 UTC", "day": "Jan 2", "minute": "Jan 2, 15:04 UTC", "second": "Jan 2, 2006, 15:04:05 UTC"}[as]
	return chartLabel{t.UTC().Format(layout), t.UTC().Format(time.RFC3339), as}
}

// A chartValue is a number with the URL of the rows that it counts.
type chartValue struct {
	N    int
	Link string // optional
}

func (c chartValue) String() string { return thousands(c.N) }

func thousands(n int) string {
	text := strconv.Itoa(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// A chartSeries is one colour of a column chart.
type chartSeries struct {
	Name, Class string
	Total       chartValue
}

// A chartColumn has one value for each series.
type chartColumn struct {
	Label, Tick chartLabel // in the table, and on the axis
	Values      []chartValue
}

// A columnChart has stacked columns.
type columnChart struct {
	Title, Heading string // Heading names the table's first column
	Series         []chartSeries
	Columns        []chartColumn
	TickEvery      int
}

const plotTop, plotHeight = 8, 132

func percent(part float64) string { return fmt.Sprintf("%.2f%%", 100*part) }

// ceiling returns the value at the top of the axis, whose half is a round number too.
func (c *columnChart) ceiling() int {
	most := 0
	for _, column := range c.Columns {
		sum := 0
		for _, v := range column.Values {
			sum += v.N
		}
		most = max(most, sum)
	}
	for scale := 1; ; scale *= 10 {
		for _, step := range []int{2, 4, 6, 8, 10, 12, 16} {
			if step*scale >= most {
				return step * scale
			}
		}
	}
}

type chartLine struct {
	Y    int
	Text string
}

// Lines returns the horizontal grid lines.
func (c *columnChart) Lines() (all []chartLine) {
	for i := range 3 {
		n := c.ceiling() * i / 2
		text := strconv.Itoa(n)
		if n >= 1e6 {
			text = fmt.Sprintf("%gM", float64(n)/1e6)
		} else if n >= 1e3 {
			text = fmt.Sprintf("%gk", float64(n)/1e3)
		}
		all = append(all, chartLine{plotTop + plotHeight - i*plotHeight/2, text})
	}
	return all
}

type chartRect struct {
	chartValue
	Series    chartSeries
	Label     chartLabel
	X, Width  string
	Y, Height int
}

// Rects returns the parts of all columns. A value that is not 0 is always visible.
func (c *columnChart) Rects() (all []chartRect) {
	slot, ceiling := 1/float64(len(c.Columns)), c.ceiling()
	for i, column := range c.Columns {
		y := plotTop + plotHeight
		for j, v := range column.Values {
			if v.N > 0 {
				height := max((v.N*plotHeight+ceiling/2)/ceiling, 3)
				y -= height
				all = append(all, chartRect{v, c.Series[j], column.Label, percent(slot * (float64(i) + .16)), percent(slot * .68), y, height})
			}
		}
	}
	return all
}

type chartTick struct {
	chartLabel
	X     string
	Minor bool // hidden on a phone
}

// Ticks returns the labels of the horizontal axis.
func (c *columnChart) Ticks() (all []chartTick) {
	for i := 0; i < len(c.Columns); i += c.TickEvery {
		all = append(all, chartTick{c.Columns[i].Tick, percent((float64(i) + .5) / float64(len(c.Columns))), len(all)%2 == 1})
	}
	return all
}

// A barChart has one horizontal bar for each row.
type barChart struct {
	Title, Heading, Unit string // Heading and Unit name the table's columns
	Bars                 []chartBar
}

type chartBar struct {
	chartValue
	Label, Class string
	Of           int       // if positive, the bar shows progress towards it
	Began        time.Time // of that progress
}

// Shown returns the bars that fit into a card. The table has all.
func (c *barChart) Shown() []chartBar { return sliceops.First(c.Bars, 4) }

// Width returns a bar's length.
func (c *barChart) Width(b chartBar) string {
	whole := b.Of
	for i := 0; b.Of == 0 && i < len(c.Bars); i++ {
		whole = max(whole, c.Bars[i].N)
	}
	return percent(max(float64(b.N)/float64(max(whole, 1)), .02))
}

const chartTemplates = `
{{define "chart-label"}}{{if .At}}<span data-at="{{.At}}" data-as="{{.As}}">{{.Text}}</span>{{else}}{{.Text}}{{end}}{{end}}
{{define "chart-value"}}{{if and .Link .N}}<a href="{{.Link}}">{{.String}}</a>{{else}}{{.String}}{{end}}{{end}}

{{define "chart-columns"}}
<ul class="legend">{{range .Series}}<li class="{{.Class}}"><a href="{{.Total.Link}}"><strong>{{.Total}}</strong> {{.Name}}</a></li>{{end}}</ul>
<div class="plot"><svg width="100%" height="164" aria-hidden="true">
{{range .Lines}}<line x2="100%" y1="{{.Y}}.5" y2="{{.Y}}.5"/><text x="-8" y="{{.Y}}" dy="4" text-anchor="end">{{.Text}}</text>{{end}}
{{range .Rects}}<a{{with .Link}} href="{{.}}" tabindex="-1"{{end}} class="{{.Series.Class}}"><rect x="{{.X}}" y="{{.Y}}" width="{{.Width}}"
 height="{{.Height}}" rx="1.5"><title>{{.Series.Name}}: {{.String}}</title></rect></a>{{end}}
{{range .Ticks}}<text x="{{.X}}" y="159" text-anchor="middle"{{if .Minor}} class="minor"{{end}}
 {{- if .At}} data-at="{{.At}}" data-as="{{.As}}"{{end}}>{{.Text}}</text>{{end}}
</svg></div>
<details><summary>Table<span class="unseen">: {{.Title}}</span></summary><table>
<thead><tr><th scope="col">{{.Heading}}</th>{{range .Series}}<th scope="col">{{.Name}}</th>{{end}}</tr></thead>
<tbody>{{range .Columns}}<tr><th scope="row">{{template "chart-label" .Label}}</th>
{{- range .Values}}<td>{{template "chart-value" .}}</td>{{end}}</tr>{{end}}</tbody>
</table></details>
{{end}}

{{define "chart-bars"}}{{$chart := .}}
<ul class="bars">{{range .Shown}}<li class="{{.Class}}"><a href="{{.Link}}">{{text .Label}}
<strong>{{.String}}{{with .Of}} of {{count . "step"}}{{end}}</strong>
<svg width="100%" height="8" aria-hidden="true"><rect class="track" width="100%" height="8" rx="4"/>
{{- if .N}}<rect width="{{$chart.Width .}}" height="8" rx="4"/>{{end}}</svg>{{if .Of}}<small>Opened {{time .Began}}</small>{{end}}</a></li>{{end}}</ul>
<details><summary>Table<span class="unseen">: {{.Title}}</span>{{if gt (len .Bars) (len .Shown)}} of all {{len .Bars}}{{end}}</summary><table>
<thead><tr><th scope="col">{{.Heading}}</th><th scope="col">{{.Unit}}</th></tr></thead>
<tbody>{{range .Bars}}<tr><th scope="row">{{text .Label}}</th><td>{{template "chart-value" .}}{{with .Of}} of {{.}}{{end}}</td></tr>{{end}}</tbody>
</table></details>
{{end}}
`
