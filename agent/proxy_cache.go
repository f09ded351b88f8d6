package agent

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"
)

// The cache holds kv reads made with the agent's own token, and mount descriptions, which clients request first. Other responses
// may be generated anew for each request, so they are not cached.

// cacheKey returns the cache key of a request, or "" if it is not cacheable.
func (p *proxy) cacheKey(r *http.Request) string {
	if p.config.CopyFile == "" || !reads(r) || r.Method == http.MethodHead || r.Header.Get("X-Vault-Wrap-TTL") != "" ||
		strings.Contains(r.Header.Get("Accept"), "text/event-stream") {
		return ""
	}
	return r.URL.EscapedPath() + "?" + r.URL.RawQuery + " " + r.Method
}

// fromCache returns the cached response to a request, with an Age header, or nil.
func (p *proxy) fromCache(r *http.Request) *http.Response {
	kept, there := p.cache.get(p.cacheKey(r))
	if !there {
		return nil
	}
	return &http.Response{StatusCode: http.StatusOK, ContentLength: int64(len(kept.Text)), Body: io.NopCloser(bytes.NewReader(kept.Text)),
		Header: http.Header{"Content-Type": {"application/json"}, "Age": {strconv.Itoa(int(time.Since(kept.Read).Seconds()))}}}
}

// toCache caches a response, or drops the entries that it invalidates.
func (p *proxy) toCache(r *http.Request, got *http.Response) error {
	name := p.cacheKey(r)
	switch code := got.StatusCode; {
	case !reads(r) && code < 300: // one secret has several paths, which all end in its name
		ending := "/" + path.Base(r.URL.EscapedPath()) + "?"
		p.cache.forget(func(name string) bool {
			return strings.HasPrefix(name, apiPrefix) && !strings.HasPrefix(name, mountsPath) && strings.Contains(name, ending)
		})
	case name == "":
	case code == http.StatusForbidden, code == http.StatusNotFound, code == http.StatusOK && (got.ContentLength < 0 || got.ContentLength > maxResponse):
		p.cache.forget(func(copied string) bool { return copied == name })
	case code == http.StatusOK:
		text, err := io.ReadAll(got.Body)
		discard(got)
		if err != nil {
			return err
		}
		got.Body = io.NopCloser(bytes.NewReader(text))
		var answer map[string]json.RawMessage
		if json.Unmarshal(text, &answer) != nil || string(answer["mount_type"]) != `"kv"` && !strings.HasPrefix(name, mountsPath) {
			return nil
		}
		answer["request_id"] = json.RawMessage(`""`) // otherwise the same secret would be saved again after each read
		if text, err = json.Marshal(answer); err != nil {
			return err
		}
		p.cache.put(name, text, time.Time{})
	}
	return nil
}

const mountsPath = apiPrefix + "sys/internal/ui/mounts/"
