package cli

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

type texts = map[string]string

// machine sets the process's environment, which the SDKs read. It hides the developer's credentials, and points every metadata
// service that env does not name at a closed port on loopback.
func machine(t *testing.T, env texts) *Invocation {
	cloud := regexp.MustCompile(`^(AWS|AZURE|GOOGLE|IDENTITY|IMDS|MSI)_`)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); cloud.MatchString(name) {
			t.Setenv(name, "")
		}
	}
	const closed = "127.0.0.1:1"
	home := cmp.Or(env["HOME"], t.TempDir())
	all := texts{"HOME": home, "USERPROFILE": home, "APPDATA": filepath.Join(home, ".config"),
		"AWS_CONFIG_FILE": filepath.Join(home, "none"), "AWS_SHARED_CREDENTIALS_FILE": filepath.Join(home, "none"),
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://" + closed,
		"AWS_ENDPOINT_URL_STS": "http://" + closed, "AWS_ENDPOINT_URL_SSO": "http://" + closed, "AWS_ENDPOINT_URL_SSO_OIDC": "http://" + closed,
		"GCE_METADATA_HOST": closed, "AZURE_POD_IDENTITY_AUTHORITY_HOST": "http://" + closed, "AZURE_AUTHORITY_HOST": "https://" + closed}
	maps.Copy(all, env)
	for name, value := range all {
		t.Setenv(name, value)
	}
	return &Invocation{Env: os.LookupEnv}
}

// dirWith returns a new directory with one file.
func dirWith(t *testing.T, name, content string) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{name: {Data: []byte(content)}}); err != nil {
		t.Fatal(err)
	}
	return dir
}

func fileWith(t *testing.T, content string) string {
	return filepath.Join(dirWith(t, "file", content), "file")
}

// proofOf returns the credentials that a method sends, or its error.
func proofOf(t *testing.T, method string, env, fields map[string]string) string {
	t.Helper()
	m, err := FindMethod(method)
	if err != nil {
		t.Fatal(err)
	}
	_, body, err := m.Request(t.Context(), machine(t, env), fields)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(body)
}

// Each method fetches its credentials as its platform documents, and no error reveals them.
func TestProofsOfMachines(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Header.Get("Metadata-Flavor") + r.Header.Get("Metadata") + r.Header.Get("X-Identity-Header") + " " + r.RequestURI {
		case "Google /computeMetadata/v1/instance/service-accounts/default/identity?audience=http%3A%2F%2Fvault%2Fweb&format=full":
			fmt.Fprintln(w, "of-google")
		case "true /metadata/identity/oauth2/token?api-version=2018-02-01&resource=https%3A%2F%2Fmanagement.azure.com%2F":
			fmt.Fprint(w, `{"access_token":"of-a-machine","expires_in":"3600"}`)
		case "h /msi?api-version=2019-08-01&client_id=c&resource=r":
			fmt.Fprint(w, `{"access_token":"of-an-app","expires_on":"99999999999"}`)
		default:
			http.Error(w, "swordfish", http.StatusBadRequest)
		}
	}))
	defer service.Close()
	file := fileWith(t, "of-a-pod\n")
	env := texts{"GCE_METADATA_HOST": service.Listener.Addr().String(), "AZURE_POD_IDENTITY_AUTHORITY_HOST": service.URL}
	app := texts{"IDENTITY_ENDPOINT": service.URL + "/msi", "IDENTITY_HEADER": "h", "AZURE_POD_IDENTITY_AUTHORITY_HOST": service.URL}
	for _, c := range []struct {
		method      string
		env, fields texts
		want        string
	}{
		{"kubernetes", nil, texts{"role": "web", "token_path": file}, "map[jwt:of-a-pod own_token:true role:web]"},
		{"kubernetes", nil, texts{"role": "web", "token_path": file + ".none"}, "reading the service account token"},
		{"kubernetes", nil, texts{"role": "web", "token_path": "eyJswordfish"}, "contains a token"},
		{"gcp", env, texts{"role": "web"}, "map[jwt:of-google role:web]"},
		{"gcp", env, texts{"role": "db"}, "status 400"},
		{"azure", env, texts{"role": "web"}, "map[jwt:of-a-machine role:web]"},
		{"azure", app, texts{"role": "web", "resource": "r", "client_id": "c"}, "map[jwt:of-an-app role:web]"},
		{"azure", env, texts{"role": "web", "client_id": "unknown"}, "status 400"},
	} {
		if got := proofOf(t, c.method, c.env, c.fields); !strings.Contains(got, c.want) || strings.Contains(got, "swordfish") {
			t.Errorf("%s %v: got %s, want %s", c.method, c.fields, got, c.want)
		}
	}
}
