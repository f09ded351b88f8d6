package http

import (
	"mime"
	"net/http"
	"slices"
	"strings"
)

// ceremony are the paths on which a cluster is founded and opened. No token guards them, and the
// answer of the first holds all keys.
var ceremony = []string{"/v1/sys/init", "/v1/sys/unseal"}

// invites accepts a request from a page of another site if the browser had to ask for permission first. The node never gives that
// permission, so an operator's proxy did. This is safe because the API takes no cookies: a page has only the rights of a token that it knows.
func invites(r *http.Request) bool {
	return !slices.Contains(ceremony, strings.TrimSuffix(r.URL.Path, "/")) && !unasked(r)
}

// unasked tells whether a browser sends r for a page of another site without asking the server first:
// like a form, with no header of the page's choice.
func unasked(r *http.Request) bool {
	if r.Method != http.MethodPost || caller(r).Token.Len() > 0 {
		return false
	}
	kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return err != nil || slices.Contains([]string{"text/plain", "application/x-www-form-urlencoded", "multipart/form-data"}, kind)
}
