package registry

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
)

func TestMain(m *testing.M) {
	firstWait = 0
	os.Exit(m.Run())
}

// A name means what it means to go-containerregistry, letter for letter: reports know a source by it.
func TestNames(t *testing.T) {
	digest := blob.Digest
	for _, text := range []string{
		"debian", "debian:12", "team/shop", "docker.io/debian", "docker.io/library/debian:12", "index.docker.io/team/shop", "shop.v2:1",
		"registry.internal/shop:1.2", "registry.internal:5000/a/b/shop", "localhost/shop", "localhost:5000/shop:V_1", "[::1]:5000/shop",
		"shop@" + digest, "registry.internal:5000/shop:1@" + digest,
		"", "No Image", "Shop", "shop:a b", "shop:1:2", "shop@sha256:abc", "shop@md5:" + digest[7:], "me:canary@registry.internal/shop",
		"https://registry.internal/shop",
	} {
		want := ""
		if ref, err := name.ParseReference(text); err == nil {
			want = ref.Name()
		}
		if got, ok := Parse(text); ok != (want != "") || ok && got.String() != want {
			t.Errorf("%q: got %v, %v, want %q", text, got, ok, want)
		}
	}
}

const content = "a layer"

var blob = Blob{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content))), Size: int64(len(content))}

func serve(t *testing.T, handle http.HandlerFunc) string {
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	return server.URL
}

// store gives the test a machine on which docker has these settings, and no others.
func store(t *testing.T, settings string) (folder string) {
	folder = t.TempDir()
	for _, variable := range []string{"DOCKER_CONFIG", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "PATH"} {
		t.Setenv(variable, folder)
	}
	t.Setenv("DOCKER_AUTH_CONFIG", "")
	t.Setenv("REGISTRY_AUTH_FILE", "")
	if settings != "" {
		write(t, filepath.Join(folder, "config.json"), settings)
	}
	return folder
}

func write(t *testing.T, file, text string) {
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o700)); err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, url, login string) (*Client, error) {
	host := strings.TrimPrefix(url, "http://")
	store(t, fmt.Sprintf(`{"auths": {%q: {%s}}}`, host, login))
	return Connect(t.Context(), Reference{Host: host, Repository: "shop", Version: "1"})
}

func read(t *testing.T, url, login string, b Blob) (string, error) {
	c, err := connect(t, url, login)
	if err != nil {
		return "", err
	}
	text, err := c.Read(t.Context(), b)
	return string(text), err
}

const password = `"username": "me", "password": "canary"`

// A token is obtained with a password or docker's identity token, and again when it expires. Wrong credentials are not quoted.
func TestTokens(t *testing.T) {
	var valid atomic.Int32
	tokens := serve(t, func(w http.ResponseWriter, r *http.Request) {
		_, secret, _ := r.BasicAuth()
		switch {
		case r.FormValue("scope") != "repository:shop:pull" || r.FormValue("service") != `the "one", here`:
			t.Errorf("a token is asked for with %v", r.Form)
		case r.PostFormValue("refresh_token") == "unsupported":
			http.NotFound(w, r)
		case secret == "canary":
			fmt.Fprintf(w, `{"token": "t%d"}`, valid.Load())
		case r.PostFormValue("refresh_token") == "identity":
			fmt.Fprintf(w, `{"access_token": "t%d"}`, valid.Load())
		default:
			http.Error(w, `{"errors": [{"code": "UNAUTHORIZED", "message": "`+secret+`"}]}`, http.StatusUnauthorized)
		}
	})
	url := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got == fmt.Sprint("Bearer t", valid.Load()) || got == "Bearer lasting" {
			fmt.Fprint(w, content)
			return
		}
		w.Header().Add("Www-Authenticate", "Negotiate")
		w.Header().Add("Www-Authenticate", `Bearer realm="`+tokens+`",service="the \"one\", here"`)
		w.WriteHeader(http.StatusUnauthorized)
	})
	for _, login := range []string{password, `"auth": "bWU6Y2FuYXJ5"`, `"identitytoken": "identity"`, `"registrytoken": "lasting"`,
		password + `, "identitytoken": "unsupported"`} {
		c, err := connect(t, url, login)
		if err != nil {
			t.Fatalf("%s: %v", login, err)
		}
		for range 2 {
			if got, err := c.Read(t.Context(), blob); err != nil || string(got) != content {
				t.Errorf("%s: got %q, %v", login, got, err)
			}
			valid.Add(1)
		}
	}
	_, err := read(t, url, `"username": "me", "password": "wrong-canary"`, blob)
	if want := "logging in: it responded with status 401, UNAUTHORIZED"; fmt.Sprint(err) != want || !errors.As(err, new(*Refusal)) {
		t.Errorf("got %v, want %s", err, want)
	}
}

// A blob may be on another host, but credentials are not sent there. A registry cannot redirect the client to another internal
// host.
func TestElsewhere(t *testing.T) {
	var asked atomic.Int32
	storage := serve(t, func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if r.Header.Get("Authorization") != "" {
			t.Error("the login went to another service")
		}
		fmt.Fprint(w, content)
	})
	for way, registry := range map[string]func(w http.ResponseWriter, r *http.Request, to string){
		"redirect": func(w http.ResponseWriter, r *http.Request, to string) { http.Redirect(w, r, to, http.StatusFound) },
		"URL":      func(w http.ResponseWriter, r *http.Request, _ string) { http.NotFound(w, r) },
	} {
		for to, follows := range map[string]bool{storage: true, strings.Replace(storage, "127.0.0.1", "localhost", 1): false} {
			asked.Store(0)
			b := blob
			to += "/?signature=canary"
			if way == "URL" {
				b.URLs = []string{to}
			}
			got, err := read(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Authorization") == "" {
					w.Header().Set("Www-Authenticate", "Basic")
					w.WriteHeader(http.StatusUnauthorized)
				} else if r.URL.Path != "/v2/" {
					registry(w, r, to)
				}
			}), password, b)
			if follows != (got == content) || follows != (asked.Load() > 0) || strings.Contains(fmt.Sprint(err), "canary") {
				t.Errorf("%s to %s: got %q, %v after %d requests there", way, to, got, err, asked.Load())
			}
		}
	}
	inside := strings.Replace(storage, "127.0.0.1", "localhost", 1)
	_, err := connect(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Www-Authenticate", `Bearer realm="`+inside+`"`)
		w.WriteHeader(http.StatusUnauthorized)
	}), password)
	if err == nil || !strings.Contains(err.Error(), "not on the public internet") {
		t.Errorf("a service for tokens inside: %v", err)
	}
}

// A registry with TLS can name nothing without it, and one whose certificate is not trusted is not asked without TLS.
func TestTLS(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	if _, err := connect(t, strings.TrimPrefix(server.URL, "https://"), password); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("got %v, want an error about the certificate", err)
	}
	c := &Client{}
	c.root.Scheme, c.root.Host = "https", strings.TrimPrefix(server.URL, "https://")
	if _, err := c.parseTarget("http://" + c.root.Host); err == nil {
		t.Error("a URL without TLS is taken")
	}
}

// Content that is not what its digest says is an error, and a busy registry is asked again.
func TestContent(t *testing.T) {
	for answer, want := range map[string]error{content: nil, "a liar!": errChanged, content + " and more": errChanged, "": errChanged} {
		var asked atomic.Int32
		c, err := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/octet-stream")
			w.Header().Set("Docker-Content-Digest", blob.Digest)
			w.Header().Set("Transfer-Encoding", "chunked") // so that only the body is wrong
			if asked.Add(1)%maxAttempts != 0 {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			io.WriteString(w, answer)
		}), "")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(t.Context(), blob); err != want {
			t.Errorf("the blob %q: got %v, want %v", answer, err, want)
		}
		if _, err := c.Manifest(t.Context(), blob.Digest); err != want {
			t.Errorf("the manifest %q: got %v, want %v", answer, err, want)
		}
		if _, err := c.Read(t.Context(), Blob{Digest: "../other"}); err != errDigest {
			t.Errorf("got %v, want %v", err, errDigest)
		}
	}
}

func TestAWrongSizeDoesNotRevealAPresignedURL(t *testing.T) {
	storage := serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, content, content) })
	_, err := read(t, serve(t, http.RedirectHandler(storage+"/?signature=canary", http.StatusFound).ServeHTTP), "", blob)
	if text := fmt.Sprint(err); !strings.Contains(text, "Content-Length") || strings.Contains(text, "canary") {
		t.Errorf("got %v, want an error about the length, without the URL", err)
	}
}

// The login is found where docker and podman keep it.
func TestLogins(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the helper is a script for a shell")
	}
	const helper = `#!/bin/sh
read host
case $1:$host in
get:registry.internal) echo '{"Username": "me", "Secret": "of-helper"}' ;;
get:https://index.docker.io/v1/) echo '{"Username": "<token>", "Secret": "of-hub"}' ;;
get:broken.internal) echo canary; exit 1 ;;
*) echo credentials not found in native keychain; exit 1 ;;
esac`
	const one = `{"auths": {"%s": {"password": "%s"}}}`
	for _, test := range []struct{ image, docker, podman, variable, want string }{
		{image: "registry.internal/shop", docker: fmt.Sprintf(one, "https://registry.internal/v1/", "a"),
			podman: fmt.Sprintf(one, "registry.internal", "b"), want: "a"},
		{image: "registry.internal/shop", docker: fmt.Sprintf(one, "registry.internal:5000", "a")},
		{image: "registry.internal/shop", podman: `{"auths": {"registry.internal": {"password": "a"}, "registry.internal/shop": {"password": "b"}}}`,
			want: "b"},
		{image: "registry.internal/shop", podman: fmt.Sprintf(one, "registry.internal/other", "a")},
		{image: "registry.internal/shop", docker: `{"credsStore": "test"}`, variable: fmt.Sprintf(one, "registry.internal", "a"), want: "a"},
		{image: "registry.internal/shop", docker: `{"credsStore": "absent", "credHelpers": {"registry.internal": "test"}}`, want: "of-helper"},
		{image: "registry.internal/team/a/shop", podman: `{"auths": {"registry.internal": {"password": "a"}, "registry.internal/team": {"password": "b"}}}`,
			want: "b"},
		{image: "registry.internal/teams/shop", podman: fmt.Sprintf(one, "registry.internal/team", "a")},
		{image: "registry.internal/../other.internal", podman: fmt.Sprintf(one, "other.internal", "a")},
		{image: "team/shop", podman: fmt.Sprintf(one, "docker.io/team", "a"), want: "a"},
		{image: "registry.internal/shop", podman: `{"credHelpers": {"registry.internal": "test"}}`, want: "of-helper"},
		{image: "other.internal/shop", docker: `{"credsStore": "test"}`, podman: fmt.Sprintf(one, "other.internal", "b"), want: "b"},
		{image: "debian", docker: "\ufeff" + fmt.Sprintf(one, hubKey, "a") + "\r\n", want: "a"},
		{image: "debian", variable: `{"auths": {"docker.io": {"auth": "Y2FuYXJ5"}}}`,
			want: "the variable DOCKER_AUTH_CONFIG is not in the format of docker's config.json: fix or unset it"},
		{image: "other.internal/shop", docker: `{"credsStore": "test"}`},
		{image: "debian", docker: `{"credsStore": "test"}`, want: "of-hub"},
		{image: "debian", docker: fmt.Sprintf(one, hubKey, "a"), want: "a"},
		{image: "debian", podman: fmt.Sprintf(one, "docker.io", "a"), want: "a"},
		{image: "broken.internal/shop", docker: `{"credsStore": "test"}`, want: "/config.json: running docker-credential-test: exit status 1"},
		{image: "debian", docker: `{"credsStore": "../test"}`, want: "/config.json: credsStore or credHelpers is not a program name: fix it"},
		{image: "debian", docker: `{canary`, want: "/config.json is not in the format of docker's config.json: fix it, or log in again"},
	} {
		folder := store(t, test.docker)
		t.Setenv("DOCKER_AUTH_CONFIG", test.variable)
		write(t, filepath.Join(folder, "docker-credential-test"), helper)
		write(t, filepath.Join(folder, "containers", "auth.json"), test.podman)
		ref, _ := Parse(test.image)
		found, err := findLogin(t.Context(), ref)
		got := found.Password + found.RefreshToken
		if err != nil {
			got = strings.TrimPrefix(err.Error(), folder)
		}
		if got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
