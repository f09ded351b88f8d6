package migrate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"
)

// detailsAt returns the details from a source with a fixed response, and its number of requests.
func detailsAt(t *testing.T, status int, answer string) (*details, *atomic.Int64) {
	var asked atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if r.URL.RequestURI() != "/v1/kv/detailed-metadata/shop/?list=true" {
			t.Errorf("the source is asked for %s", r.URL)
		}
		w.WriteHeader(status)
		fmt.Fprint(w, answer)
	}))
	t.Cleanup(server.Close)
	address, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return &details{source: &Source{Address: address, Transport: server.Client().Transport}, mount: "kv/"}, &asked
}

// An entry without metadata would be copied as a secret without versions.
func TestDetailsHaveOnlySecrets(t *testing.T) {
	d, _ := detailsAt(t, http.StatusOK, `{"data":{"key_info":{"gone":{},"null":null,"dir/":{},
		"db":{"created_time":"2026-01-02T03:04:05Z","current_version":2,"versions":{"2":{"destroyed":true}}}}}}`)
	all, _ := d.of(t.Context(), "shop/", 4)
	if db := all["db"]; len(all) != 1 || db == nil || db.Current != 2 || !db.Versions[2].Destroyed {
		t.Errorf("got %v, want only db with its destroyed version 2", all)
	}
}

func TestDetailsAreNotAskedForTwiceInVain(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusOK} {
		d, asked := detailsAt(t, status, "no JSON")
		for range 2 {
			if all, _ := d.of(t.Context(), "shop/", 2); all != nil || asked.Load() != 1 {
				t.Errorf("status %d: got %v after %d requests, want nothing after one", status, all, asked.Load())
			}
		}
	}
}

func TestDetailsAreBounded(t *testing.T) {
	d, asked := detailsAt(t, http.StatusOK, `{"data":{}}`)
	d.of(t.Context(), "shop/", detailedNames+1)
	const fit = maxDetails / detailedNames
	_, release := d.of(t.Context(), "shop/", detailedNames)
	for range fit + 3 {
		d.of(t.Context(), "shop/", detailedNames)
	}
	if asked.Load() != fit {
		t.Errorf("%d directories are held, want %d", asked.Load(), fit)
	}
	release()
	d.of(t.Context(), "shop/", detailedNames)
	if asked.Load() != fit+1 {
		t.Error("a directory that is done makes no room for another")
	}
}
