package testhost

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// OwnAddress is where machines reach the servers of the test itself.
const OwnAddress = "10.0.0.200"

// A Network is 10.0.0.0/24. Only one can exist at a time, so its tests must not be parallel.
type Network struct {
	t *testing.T
}

// NewNetwork creates the network, which has no route to any other.
func NewNetwork(t *testing.T) *Network {
	t.Helper()
	testenv.Root(t, "boot containers")
	for _, name := range programs {
		testenv.Program(t, name)
	}
	if !Isolated() {
		t.Fatal("TestMain must call testhost.Isolate")
	}
	outside(t, `mount -t tmpfs tmpfs /run
		ip link set lo up
		ip link add switch address 02:00:00:00:00:01 type bridge
		ip address add `+OwnAddress+`/24 dev switch
		ip link set switch up`)
	t.Cleanup(func() { outside(t, "ip link delete switch; umount --lazy /run") })
	return &Network{t}
}

// Address returns the address of the machine with a number.
func Address(number int) string { return fmt.Sprint("10.0.0.", number) }

// outside runs a shell script outside the machines. It must succeed.
func outside(t *testing.T, script string) {
	t.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v: %s", script, err, out)
	}
}
