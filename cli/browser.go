package cli

import (
	"cmp"
	"errors"
	"html"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/conclave-secrets/conclave/internal/command/outfile"
)

// HasBrowser reports whether a browser started by this process would be visible to the user.
func (s Streams) HasBrowser() bool {
	set := func(name string) bool { value, _ := s.Env(name); return value != "" }
	desktop := runtime.GOOS == "darwin" || runtime.GOOS == "windows"
	return set("BROWSER") || set("DISPLAY") || set("WAYLAND_DISPLAY") || desktop && !set("SSH_CONNECTION")
}

// Browse opens a link through a file that redirects to it, because other local users can read a browser's arguments. The file is
// stored beside the token, and is useless once the link is used.
func (inv *Invocation) Browse(link string) error {
	if inv.TokenPath() == "" {
		return errors.New("neither HOME nor CONCLAVE_HOME is set")
	}
	file := filepath.Join(filepath.Dir(inv.TokenPath()), "sign-in.html")
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	page := `<!doctype html><title>Conclave</title><meta http-equiv="refresh" content="0;url=` + html.EscapeString(link) + `">`
	if err := outfile.Write(file, []byte(page)); err != nil {
		return err
	}
	chosen, _ := inv.Env("BROWSER")
	usual := map[string]string{"darwin": "open", "windows": "rundll32 url.dll,FileProtocolHandler"}[runtime.GOOS]
	words := strings.Fields(cmp.Or(strings.TrimSpace(chosen), usual, "xdg-open"))
	cmd := exec.Command(words[0], append(words[1:], file)...)
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "CONCLAVE_TOKEN=") && !strings.HasPrefix(v, "VAULT_TOKEN=") {
			cmd.Env = append(cmd.Env, v)
		}
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	return cmd.Process.Release() // a newly started browser keeps running
}
