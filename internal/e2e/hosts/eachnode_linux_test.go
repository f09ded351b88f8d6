package hosts

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/internal/testkit/testhost"
	"github.com/conclave-secrets/conclave/internal/testkit/testoidc"
)

// checkEachNodeCanStop sets up SSO, a CI job and invitations through the first node. It then stops each node in turn, and uses all of them.
func checkEachNodeCanStop(t *testing.T, services *outside, nodes []*testhost.Machine, desk *testhost.Machine, terminal *testhost.Terminal) {
	provider := services.startProvider()
	const atFirst = "conclave --address 10.0.0.1:8210 "
	terminal.Run(fmt.Sprintf("echo %s | %s setup sso --provider generic --issuer %s --client-id conclave --client-secret -",
		provider.Secret(), atFirst, provider.Issuer))
	terminal.Run(atFirst + "auth gitlab --issuer " + gitLabURL + " --repo acme/shop --branch main --policy app >gitlab-ci.yml")
	desk.WriteFile("/srv/job.sh", gitLabJob(t, terminal.Run("cat gitlab-ci.yml"), services.startGitLab()))
	desk.WriteFile("/home/admin/deploy", []byte("#!/bin/sh\necho deployed with $PASSWORD\n"))
	desk.Run("chmod 755 /home/admin/deploy")
	for i := range nodes {
		terminal.Run(fmt.Sprintf("%s auth userpass invite guest%d --policy app >guest%[2]d.link", atFirst, i))
	}

	const withoutVariables = "env -u CONCLAVE_ADDR -u CONCLAVE_CACERT "
	for i, m := range nodes {
		m.Run("systemctl stop conclave")
		terminal.Run(withoutVariables + "conclave kv get app/db")
		terminal.Run(withoutVariables + "conclave status")
		terminal.Run(withoutVariables + "conclave operator members")
		terminal.Run(withoutVariables + "conclave backup save each.snap")
		terminal.Run(withoutVariables + "CONCLAVE_CACERT=ca.pem bash -e /srv/job.sh | grep 'deployed with 99'")
		guest := fmt.Sprintf("%s CONCLAVE_HOME=guest%d conclave ", withoutVariables, i)
		acceptAsGuest(terminal, guest, i)
		terminal.Run(guest + "kv get app/db")
		signInWithSSO(t, services.browser(desk.Path("/home/admin/ca.pem"), nodes))

		m.Run("systemctl start conclave")
		terminal.Await(allMembers("5", ".alive"))
		terminal.Run(unsealAll)
		terminal.Await(allMembers("5", servingVoter))
	}
}

// acceptAsGuest accepts an invitation, and enrols an authenticator app if the command asks for that.
func acceptAsGuest(terminal *testhost.Terminal, conclave string, number int) {
	terminal.Run(fmt.Sprintf("%s user accept @guest%d.link --password @password --code @code >guest.log 2>&1 &", conclave, number))
	terminal.Await("grep -E 'You are logged in|[A-Z2-7]{32}' guest.log || { cat guest.log; false; }")
	terminal.Run(`if key=$(grep -Eom1 '[A-Z2-7]{32}' guest.log); then oathtool --totp --base32 $key >code; fi; wait $! || { cat guest.log; false; }`)
}

// gitLabJob returns the script that a runner would execute for a generated workflow.
func gitLabJob(t *testing.T, workflow, idToken string) []byte {
	var file struct {
		Deploy struct {
			Variables map[string]string
			Script    []string
		}
	}
	if err := yaml.Unmarshal([]byte(workflow), &file); err != nil {
		t.Fatal(err)
	}
	if got := file.Deploy.Variables["CONCLAVE_ADDR"]; got != publicURL {
		t.Errorf("the workflow has the address %q", got)
	}
	return fmt.Appendf(nil, "export CONCLAVE_ADDR=%s ID_TOKEN=%s\n%s\n", file.Deploy.Variables["CONCLAVE_ADDR"], idToken, strings.Join(file.Deploy.Script, "\n"))
}

var hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)

// signInWithSSO signs in to the web UI at the public URL.
func signInWithSSO(t *testing.T, browser *http.Client) {
	t.Helper()
	open := func(method, path string, form url.Values) (http.Header, string) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, publicURL+path, strings.NewReader(form.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		request.Header.Set("Sec-Fetch-Site", "same-origin")
		response, err := browser.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: status %d, %v\n%s", method, path, response.StatusCode, err, page)
		}
		return response.Header, string(page)
	}
	_, page := open(http.MethodGet, "/ui/sign-in", nil)
	form := url.Values{"provider": {"auth/oidc/"}}
	for _, field := range hiddenField.FindAllStringSubmatch(page, -1) {
		form.Set(field[1], html.UnescapeString(field[2]))
	}
	header, _ := open(http.MethodPost, "/ui/sign-in", form)
	testoidc.SignInWith(t, browser, strings.TrimPrefix(header.Get("Refresh"), "0; url="), "sam")
	if _, page := open(http.MethodGet, "/ui/", nil); !strings.Contains(page, "sam@example.com") {
		t.Fatalf("the user is not signed in:\n%s", page)
	}
}
