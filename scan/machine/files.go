package machine

import (
	"bufio"
	"errors"
	"io"
	"path"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/scan/fields"
)

// A kind is a type of file that holds secrets.
type kind struct {
	origin, rule, title string
	literal             bool // its values are not interpolated
	files               []string
	// read finds the secrets in a file. If nil, the file is parsed as names and values.
	read func(s fields.Search, text io.Reader) error
}

const (
	loginRule  = "credential-file-value"
	loginTitle = "Password or token that a tool stores in the home directory"
)

var kinds = []kind{
	{origin: "settings", rule: "env-file-value", title: "Secret-named value in a .env file",
		files: []string{".env", ".env.*", "*.env", ".envrc", ".flaskenv"}},
	{origin: "history of a shell", rule: "shell-history", title: "Secret in a shell history", files: []string{
		"$HISTFILE", "~/.*_history", "~/.history", "~/.local/share/fish/fish_history", "~/.config/fish/fish_history", "~/.local/state/*/history",
		"~/.local/share/powershell/PSReadLine/*_history.txt",
	}, read: history},
	{origin: "login", rule: loginRule, title: loginTitle, literal: true, files: []string{"$NETRC", "~/.netrc", "~/_netrc", "~/.authinfo"}, read: netrc},
	{origin: "login", rule: loginRule, title: loginTitle, literal: true, files: []string{"$PGPASSFILE", "~/.pgpass"}, read: pgpass},
	{origin: "login", rule: loginRule, title: loginTitle, literal: true, files: []string{"~/.vault-token"}, read: whole},
	{origin: "login", rule: loginRule, title: loginTitle, literal: true, files: []string{"~/.git-credentials", "~/.config/git/credentials"}, read: addresses},
	{origin: "login", rule: loginRule, title: loginTitle, files: []string{
		"$AWS_SHARED_CREDENTIALS_FILE", "$AWS_CONFIG_FILE", "~/.aws/credentials", "~/.aws/config", "~/.aws/sso/cache/*.json", "~/.aws/cli/cache/*.json",
		"$GOOGLE_APPLICATION_CREDENTIALS", "~/.config/gcloud/*.json", "~/.config/gcloud/legacy_credentials/*/*", "~/.boto", "~/.s3cfg",
		"~/.azure/*.json", "~/.config/doctl/config.yaml", "~/.config/hcloud/cli.toml", "~/.oci/config", "~/.fly/config.yml", "~/.config/rclone/rclone.conf",
		"$KUBECONFIG", "~/.kube/config", "~/.kube/*.y*ml", "~/.config/helm/registry/config.json",
		"~/.docker/config.json", "~/.dockercfg", "~/.config/containers/auth.json",
		"$NPM_CONFIG_USERCONFIG", "~/.npmrc", "~/.yarnrc", "~/.yarnrc.yml", "~/.pypirc", "~/.config/pip/pip.conf",
		"~/.pip/pip.conf", "~/.config/pypoetry/auth.toml",
		"~/.gem/credentials", "~/.cargo/credentials", "~/.cargo/credentials.toml", "~/.m2/settings.xml", "~/.gradle/gradle.properties", "~/.composer/auth.json",
		"~/.config/composer/auth.json", "~/.nuget/NuGet/NuGet.Config",
		"~/.gitconfig", "~/.config/gh/hosts.yml", "~/.config/hub", "~/.config/glab-cli/config.yml",
		"~/.my.cnf", "~/.pg_service.conf", "~/.databrickscfg", "~/.snowsql/config", "~/.terraformrc", "~/.terraform.d/credentials.tfrc.json",
		"~/.ssh/id_*", "~/.ssh/*.pem", "~/.ssh/*.key",
	}},
}

// history scans a shell history.
func history(s fields.Search, text io.Reader) error {
	return s.FileAs(fields.Commands, text, func(names []string, n *fields.Node) error { return s.In(n, names...) })
}

var words = lazyregexp.New(`\S+`)

// netrc finds the password in "machine HOST login USER password VALUE", which may be on several lines.
func netrc(s fields.Search, text io.Reader) error {
	var before, host string
	return eachLine(text, func(number int, line string) error {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			return nil
		}
		for _, at := range words.FindAllStringIndex(line, -1) {
			word := line[at[0]:at[1]]
			switch before {
			case "machine":
				host = word
			case "password":
				if err := secret(s, number, at[0], strings.Trim(word, `"`), host, "password"); err != nil {
					return err
				}
				word = "" // a password may be the word "machine"
			}
			before = word
		}
		return nil
	})
}

// addresses finds the passwords in lines such as https://user:password@host, as in .git-credentials.
func addresses(s fields.Search, text io.Reader) error {
	return eachLine(text, func(number int, line string) error {
		return s.Field(fields.Field{Node: &fields.Node{Kind: fields.Text, Value: line, Line: number, Column: 1}, Names: []string{"address"}})
	})
}

// pgpass finds the password in "host:port:database:user:password". A backslash escapes a colon.
func pgpass(s fields.Search, text io.Reader) error {
	return eachLine(text, func(number int, line string) error {
		if strings.HasPrefix(line, "#") {
			return nil
		}
		colons := 0
		for i := 0; i < len(line); i++ {
			switch line[i] {
			case '\\':
				i++
			case ':':
				if colons++; colons == 4 {
					host, _, _ := strings.Cut(line, ":")
					return secret(s, number, i+1, strings.NewReplacer(`\:`, ":", `\\`, `\`).Replace(line[i+1:]), host, "password")
				}
			}
		}
		return nil
	})
}

// whole scans a file that contains only a token.
func whole(s fields.Search, text io.Reader) error {
	return eachLine(text, func(number int, line string) error {
		return secret(s, number, 0, strings.TrimSpace(line), path.Base(s.Place.Path), "token")
	})
}

func secret(s fields.Search, line, at int, value string, names ...string) error {
	if value == "" {
		return nil
	}
	return s.Marked(fields.Field{Node: &fields.Node{Kind: fields.Text, Value: value, Line: line, Column: at + 1}, Names: names})
}

// maxLine is how much of a line eachLine passes on. The rules still search all of it.
const maxLine = 1 << 20

// eachLine calls do for each line, without its line ending. It ignores read errors, which the reader for the rules reports.
func eachLine(text io.Reader, do func(number int, line string) error) error {
	lines := bufio.NewReaderSize(text, maxLine)
	for number := 1; ; number++ {
		line, err := lines.ReadSlice('\n')
		if stop := do(number, strings.TrimPrefix(strings.TrimRight(string(line), "\r\n"), "\ufeff")); stop != nil {
			return stop
		}
		for errors.Is(err, bufio.ErrBufferFull) {
			_, err = lines.ReadSlice('\n')
		}
		if err != nil {
			return nil
		}
	}
}
