package child

import (
	"testing"
	"time"
)

// All processes of a command exit before it restarts, including stopped ones.
func TestStoppedPartsEnd(t *testing.T) {
	s := supervise(t, time.Hour, `test $V = I || exit 5
exec 2>/dev/null
sleep 3600 & kill -STOP $!
until grep -q 'State:.T' /proc/$!/status; do :; done
trap 'kill $!; wait $!; echo ended; exit' TERM
echo up; wait`)
	s.expect("up")
	s.restarts <- Restart{Started: func() {}}
	s.expect("ended")
	s.ends(5)
}
