package kubernetes_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// damage overwrites the beginning of a pod's Raft log, and waits until its node fails to start.
func (o *operator) damage(name string) {
	schedule := o.keepPending(name)
	f, err := os.OpenFile(o.File(name, "/var/lib/conclave/"+name+"/raft/raft.db"), os.O_WRONLY, 0)
	testserver.Need(o.t, err)
	defer f.Close()
	_, err = f.WriteString(strings.Repeat("damage", 1<<16))
	testserver.Need(o.t, err)
	schedule()
	testwait.Until(o.t, name+" crashes", func() bool {
		for _, p := range o.Pods() {
			if s := p.Status.ContainerStatuses; p.Name == name && len(s) > 0 {
				return s[0].RestartCount > 0
			}
		}
		return false
	})
}

func TestRepairs(t *testing.T) {
	o := newOperator(t, "")
	o.install(3)
	stop := o.traffic()

	o.restartsNoPod(func() {
		o.fails(upgrade+"--set storage.size=20Gi", "--cascade=orphan")
		o.run("kubectl delete statefulset conclave --cascade=orphan")
		o.fails(upgrade+"--set storage.size=20Gi", "has 10Gi")
		o.fails(upgrade+"--set replicas=1", "still a member")
		o.run(upgrade)
		o.follow(runbooks, "More disk")
	})
	var disk syscall.Statfs_t
	testserver.Need(t, syscall.Statfs(o.File("conclave-2", "/var/lib/conclave"), &disk))
	if size := disk.Blocks * uint64(disk.Bsize); size != 20<<30 || o.run(compresses) != "true" {
		t.Errorf("the volume has %d bytes, or the upgrade has turned compression off", size)
	}

	o.fails(inPod+"operator set-aside /var/lib/conclave/conclave-0 --yes", "maintenance")
	o.damage("conclave-1")
	if printed := o.follow(runbooks, "A damaged file"); !strings.Contains(printed, "raft.db") || strings.Contains(printed, "will not auto-unseal") {
		t.Errorf("diagnose misses the damage, or the pod's settings:\n%s", printed)
	}
	o.awaitVoters(3)
	o.run(inPod + "audit status")
	stop()

	o.damage("conclave-1")
	o.run("kubectl delete pvc data-conclave-2 --wait=false && kubectl delete pod conclave-2")
	o.follow(runbooks, "A lost quorum")
	o.awaitVoters(3)
	o.run(inPod + "audit status")
	testserver.Need(t, o.readsFirstSecret(t.Context()))
}

func TestShrinkAndGrowAgain(t *testing.T) {
	o := newOperator(t, "")
	o.install(3, "--set audit.storage.size=1Gi")
	defer o.traffic()()
	o.restartsNoPod(func() {
		o.follow(runbooks, "Grow")
		o.awaitVoters(5)
		o.fails(upgrade+"--set replicas=3", "still a member")
		o.follow(runbooks, "Shrink")
		o.awaitStarted()
		o.awaitVoters(3)
	})
	o.follow(runbooks, "Grow")
	o.awaitVoters(5)
	o.run(inPod + "audit status")
	kept, err := filepath.Glob(o.File("conclave-4", "/var/log/conclave/conclave-4/aside-*/audit.log"))
	if len(kept) != 1 {
		t.Fatalf("the removed node's audit log: %v, %v", kept, err)
	}
	o.run(o.binary + " audit verify " + kept[0])
}
