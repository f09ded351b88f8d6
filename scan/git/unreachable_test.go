package git_test

import (
	"testing"
	"time"
)

// An unreachable commit still gives its path, author and date, as long as git has it. Its findings rank after reachable ones.
func TestLost(t *testing.T) {
	earliest := time.Now().Add(-time.Minute) // git truncates its dates
	r := &repository{t, t.TempDir()}
	r.git("init", "-q", "-b", "main")
	r.commit("one", "notes.txt", "nothing\n")
	r.commit("two", "dropped.env", "token="+token(1)+"\n")
	r.commit("three", "go.sum", "token="+token(2)+"\n")                    // no rule looks at such files
	r.commit("a program", "login.go", "\tpassword = answer.NewPassword\n") // which would be one in settings
	r.git("reset", "-q", "--hard", "HEAD~3")
	r.git("reflog", "expire", "--expire=now", "--all")
	r.commit("four", "zkept.env", "token="+token(3)+"\n")

	found := r.scan()
	if len(found) != 2 {
		t.Fatalf("found %+v, want two secrets", found)
	}
	if got := found[0].Place; got.Path != "zkept.env" || got.Lost {
		t.Errorf("the first is %+v, want zkept.env", got)
	}
	got := found[1].Place
	if got.Path != "dropped.env" || !got.Lost || !got.Gone || got.Commit == nil || got.Commit.Author == "" || got.Commit.Date.Before(earliest) {
		t.Errorf("the second is %+v, want dropped.env with its commit", got)
	}
}
