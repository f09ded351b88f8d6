package catalogue_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/internal/connection/readonly"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/rotation"
)

var drivers = catalogue.Builtin(catalogue.Limits{}).Drivers

// places has each destination, by the type of its connection.
var places = map[connection.Type][]syncapi.Place{
	connection.AWS:        {{Destination: "aws-sm"}, {Destination: "aws-ssm"}},
	connection.Kubernetes: {{Destination: "kubernetes", Target: "shop"}},
	connection.GitHub:     {{Destination: "github", Target: "acme/shop"}, {Destination: "github", Target: "acme/shop", Environment: "staging"}},
	connection.GitLab:     {{Destination: "gitlab", Target: "acme/shop"}},
	connection.Webhook:    {{Destination: "webhook"}},
}

// A proxy or a wrong URL answers everything with status 200. No driver panics at that, or takes it for a result.
func TestResponsesWithoutContent(t *testing.T) {
	for kind, driver := range drivers {
		for name, body := range map[string]string{"empty": "", "null": "null", "object": "{}", "list": "[null]", "html": "<html><p>Sign in</p></html>"} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Content-Type", "application/json")
					_, _ = io.WriteString(w, body) // the client may be gone
				}))
				defer server.Close()
				settings := connection.Connection{Type: kind, URL: server.URL, Region: "us-east-1", AccessKeyID: "id", SecretAccessKey: "s", Token: "t", Password: "p"}
				client, err := settings.Open(&engine.Call{}, "")
				if err != nil {
					t.Fatal(err)
				}
				for call, err := range callAll(t, driver, client) {
					if !errors.As(err, new(*engine.OutsideError)) || engine.RefusedAlone(err) || !strings.Contains(err.Error(), "response") {
						t.Errorf("%s: got %v, want an error about the response, whose outcome is unknown", call, err)
					}
				}
			})
		}
	}
}

// callAll makes each call of a driver whose response must have content, and returns their errors.
func callAll(t *testing.T, driver connection.Driver, client *connection.Client) map[string]error {
	ctx, errs, hook := t.Context(), map[string]error{}, client.Type == connection.Webhook
	if !hook { // its ping, put_secret and delete_secret need only a status
		_, errs["Identify"] = driver.Identify(ctx, client)
	}
	for _, place := range places[client.Type] {
		to, err := driver.(destination.Opener).Destination(place, client)
		if err != nil {
			t.Fatal(err)
		}
		_, errs[fmt.Sprint("Get at ", place)] = to.Get(ctx, "a")
		if !hook && place.Destination != "aws-ssm" { // Parameter Store's own response is empty
			errs[fmt.Sprint("Delete at ", place)] = to.Delete(ctx, "a", destination.Remote{Exists: true, Version: "1"}, destination.Stamp{})
		}
		for _, was := range []destination.Remote{{}, {Exists: true, Version: "1"}} {
			if !hook {
				_, errs[fmt.Sprint("Put at ", place, " over ", was)] = to.Put(ctx, destination.Object{Name: "a", Value: `{"b":"c"}`}, was, destination.Stamp{})
			}
		}
	}
	opener, issues := driver.(keys.Opener)
	if !issues {
		return errs
	}
	fields, key := []string{"id"}, keys.Key{"id": "a", "secret": "b"}
	if client.Type == connection.AWS {
		fields = append(fields, "secret")
	}
	provider, err := opener.Keys(keys.Account{Name: "project:shop", Fields: fields, Current: "1"}, client)
	if err != nil {
		t.Fatal(err)
	}
	_, errs["Accepts"] = provider.Accepts(ctx, key)
	_, _, errs["Adopt"] = provider.Adopt(ctx, key)
	if _, errs["Create"] = provider.Create(ctx, rotation.Intent{}); client.Type == connection.GitLab && engine.RefusedAlone(errs["Create"]) {
		delete(errs, "Create") // it has failed to read the current token, so it has certainly created none
	}
	return errs
}

func TestCallerChoosesOnlyValues(t *testing.T) {
	for _, r := range []readonly.Request{
		{Operation: "iam:ListUsers", Parameters: "Action=CreateUser"},
		{Operation: "iam:ListUsers", Parameters: "Marker=a;Action=CreateUser"},
		{Operation: "iam:ListUsers", Parameters: "Marker=" + strings.Repeat("a", 16<<10)},
		{Operation: "lambda:ListFunctions", Region: "example.com/"},
		{Operation: "lambda:ListFunctions", Region: "s3-us-west-2"},
		{Operation: "ssm:GetParameter", Parameters: `{"Name":"a","Value":"b"}`},
		{Operation: "ssm:GetParameter", Parameters: `Name=a`},
		{Operation: "kubernetes:pods", Parameters: "namespace=a/pods/b/exec"},
		{Operation: "kubernetes:pods", Parameters: "namespace=.."},
		{Operation: "kubernetes:pods", Parameters: "watch=true"},
	} {
		o, _ := readonly.Find(r.Operation)
		if _, err := drivers[o.Type()].(readonly.Forwarder).Forward(nil, o, &r, time.Time{}); err == nil {
			t.Errorf("%.80v is accepted", r)
		}
	}
}
