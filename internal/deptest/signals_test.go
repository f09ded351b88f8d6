package deptest

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// inheritableSignal matches the signals that nohup, a shell or a service manager may leave ignored or blocked.
var inheritableSignal = regexp.MustCompile(`(syscall|unix)\.SIG(HUP|INT|QUIT|USR[12]|ALRM|WINCH|TSTP|TTIN|TTOU)\b|os\.Interrupt\b`)

// A test that sends such a signal passes in a terminal, and may hang under nohup or in the background.
func TestTestsDoNotDependOnInheritedSignals(t *testing.T) {
	sends, resets := map[string]string{}, map[string]bool{}
	err := fs.WalkDir(os.DirFS("../.."), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "internal/testkit/testsignal/") {
			return err
		}
		source := read(t, "../../"+name)
		if inheritableSignal.MatchString(source) {
			sends[path.Dir(name)] = name
		}
		if strings.Contains(source, "\ttestsignal.Reset()\n") {
			resets[path.Dir(name)] = true
		}
		return nil
	})
	if err != nil || len(sends) == 0 {
		t.Fatalf("%d packages send signals: %v", len(sends), err)
	}
	for pkg, file := range sends {
		if !resets[pkg] {
			t.Errorf("%s uses a signal that the test process may have inherited as ignored: call testsignal.Reset in TestMain", file)
		}
	}
}
