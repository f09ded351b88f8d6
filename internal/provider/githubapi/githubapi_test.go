package githubapi

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestClientFollowsNoRedirect(t *testing.T) {
	for _, status := range []int{http.StatusMovedPermanently, http.StatusFound, http.StatusTemporaryRedirect, http.StatusPermanentRedirect} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/user" {
				t.Errorf("after the status %d, the client has requested %s", status, r.URL.Path)
				return
			}
			http.Redirect(w, r, "/elsewhere", status)
		}))
		defer server.Close()
		api, err := New(server.Client(), server.URL, "token")
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := api.Users.Get(t.Context(), ""); err == nil {
			t.Errorf("the status %d is no error", status)
		}
	}
}
