// Package dsn finds the password in the connection string of a database.
package dsn

import (
	"net/url"
	"regexp"
	"strings"
)

// CutPassword replaces the password in a connection_url by {{password}}, and returns it; "": there is none.
func CutPassword(text string) (without, password string) {
	const place = "{{password}}"
	begin, end, plain := passwordIn(text)
	if begin == end || text[begin:end] == place {
		return text, ""
	}
	password, err := plain(text[begin:end])
	if err != nil {
		return text, "" // the plug-in rejects it
	}
	return text[:begin] + place + text[end:], password
}

// parameter finds a password in a URL's query, and keyword in a keyword/value string. PostgreSQL accepts both.
var (
	parameter = regexp.MustCompile(`[?&]password=([^&#]*)`)
	keyword   = regexp.MustCompile(`(?:^|\s)password\s*=\s*('(?:[^'\\]|\\.)*'|[^\s']+)`)
)

// passwordIn finds the password in a URL, in a keyword/value string, or in a MySQL DSN (USER:PASSWORD@tcp(HOST)/). plain decodes
// it. If there are several passwords, it finds one and the plug-in rejects the rest.
func passwordIn(text string) (begin, end int, plain func(string) (string, error)) {
	begin, end, plain = 0, strings.LastIndexByte(text, '/'), func(s string) (string, error) { return s, nil }
	scheme := strings.Index(text, "://")
	if scheme >= 0 {
		begin, end, plain = scheme+3, len(text), url.PathUnescape
		if i := strings.IndexAny(text[begin:], "/?#"); i >= 0 {
			end = begin + i
		}
	} else if begin, end := sole(keyword, text); begin < end {
		return begin, end, unquoted
	}
	user := text[begin:max(begin, end)]
	user = user[:max(0, strings.LastIndexByte(user, '@'))]
	if colon := strings.IndexByte(user, ':'); colon >= 0 {
		return begin + colon + 1, begin + len(user), plain
	}
	if scheme < 0 {
		return 0, 0, nil
	}
	begin, end = sole(parameter, text)
	return begin, end, url.QueryUnescape
}

// sole returns where the group of a pattern matches, if the pattern matches exactly once.
func sole(pattern *regexp.Regexp, text string) (begin, end int) {
	if all := pattern.FindAllStringSubmatchIndex(text, 2); len(all) == 1 {
		return all[0][2], all[0][3]
	}
	return 0, 0
}

var escaped = regexp.MustCompile(`\\(.)`)

func unquoted(value string) (string, error) {
	return escaped.ReplaceAllString(strings.Trim(value, "'"), "$1"), nil
}
