package real_test

import (
	"os/exec"
	"strings"
	"testing"
)

// Each of the first mutants reports success and leaves access open. A test under core must fail on it.
var coreMutants = []struct{ name, file, old, new, test string }{
	{"a suspension covers only the login that was named", "core/internal/principal/suspension.go",
		"s.Keys = append(s.Keys, key)", "continue", "TestRevocationModel"},
	{"a display name is blocked as it was typed", "core/internal/principal/suspension.go",
		"case len(best) == 0 || best[0].rank == byEmpty:", "case true:", "TestRevocationModel"},
	{"a credential knows only its direct issuer", "core/internal/issuer/issuer.go",
		"chain := append(slices.Clone(token.Issuers), self)", "chain := Chain{self}", "TestRevocationModel"},
	{"a restore rolls cutoffs back", "core/sys/feature_users.go", "manifest.External, txn.SpaceOff, txn.SpaceEnded, txn.SpaceRevoked),",
		`manifest.External, txn.SpaceOff, txn.SpaceEnded), feature.Spaces("cutoffs", manifest.Content, txn.SpaceRevoked),`, "TestRevocationModel"},
	{"usage is keyed by path", "core/usage.go", "act.Who = d.table.UsageName(act.Who)", "", "TestUsageFollowsMovedMounts"},
	{"access omits approved access", "core/internal/feature/insight/reports/terms.go", "h.grants = person.Grants\n", "h.grants = nil\n", "TestAccessAgreesWithRequests"},
	{"a new version counts as a new value", "core/incidents/fingerprints.go",
		"if !matches {", "if !matches || s.Version > 2 {", "TestModelFinishedIncidentHasNoLeakedValue"},
	{"restrictions stay at the old path", "core/internal/controls/policies.go",
		"if len(copies) == 0 {", "if len(copies) >= 0 {", "TestModelMountChangesKeepRestrictions"},
	{"a restore revives an invitation", "auth/userpass/restore.go",
		"now.Before(u.Invitation.Until)", "now.After(u.Invitation.Until)", "TestInvitationStaysUsedAcrossRestore"},

	// These remove a guard of standby sites. The simulation must fail on them.
	{"sites: a fenced node keeps its vote", "cluster/epochs.go", "return e.giveUpVote()", "return nil", "TestSites"},
	{"sites: Raft gets the messages of all epochs", "cluster/epochs.go", "if err := e.admit(rpc); err != nil {", "if err := error(nil); err != nil {", "TestSites"},
	{"sites: indexes do not jump", "cluster/promotion.go", "first := epoch.First(next)", "first := n.raft.LastIndex() + 1", "TestSites"},
	{"sites: the autopilot promotes a standby", "cluster/autopilot.go", "if IsReader(m.ID) || u.cfg.isRemote(m.ID) {", "if IsReader(m.ID) {", "TestSites"},

	// These restore a past fault. The simulation must find each within 2,000 seeds of its general mix.
	{"members: no vote for an unknown candidate", "cluster/voting.go", "len(voters) == 0 ||", "true ||", "TestSimulation"},
	{"members: a later member is rejected", "cluster/admission.go", "return joined > horizon", "return false && joined > horizon", "TestSimulation"},
	{"members: a late snapshot is installed", "cluster/incoming.go", "return ar.check(req)", "return nil", "TestSimulation"},
	{"members: a sole voter leads from an old image", "cluster/node.go", "n.rollback.begin()", "", "TestSimulation"},
	{"members: a sole voter trusts its clock", "cluster/clustertime.go", "last != 0 &&", "false &&", "TestSimulation"},
	{"members: an uncommitted removal keeps a node out", "cluster/admission.go", "if list.Lists(id) {",
		"if _, latest := n.members.addressOf(id); list.Lists(id) || !latest && n.committed.has(id) {", "TestSimulation"},
	{"members: a new node judges by past memberships", "cluster/admission.go", "if !n.committed.has(n.cfg.ID) || n.Recovering() {",
		"if len(n.Members()) == 0 || n.Recovering() {", "TestSimulation"},
	{"members: a removed node is admitted", "cluster/admission.go", "if list.Lists(id) {", "if false {", "TestSimulation"},
	{"members: a node forgets its removal", "cluster/removed.go", "return stored != 0, nil", "return stored == 2, nil", "TestSimulation"},
	{"members: an unknown outcome is reported as not done", "cluster/membermanager.go",
		"case errors.Is(err, raft.ErrLeadershipLost), ", "case ", "TestSimulation"},
	{"members: a full voter counts", "cluster/members.go", "return ms.links.of(id).obstacle", `return ""`, "TestSimulation"},
	{"members: a former address stays reserved", "cluster/addresses.go", "for slices.ContainsFunc(servers, movedFrom) {",
		"for false && slices.ContainsFunc(servers, movedFrom) {", "TestSimulation"},
	{"members: histories are not compared", "cluster/history.go", "return lineage.Fork(own, other)", "return 0", "TestSimulation"},
	{"members: a node without a leader compares no history", "cluster/node.go", "func() { n.history.askVoters(n.members) },", "", "TestSimulation"},
	{"members: the repetition after a snapshot is rejected", "cluster/inbox.go", "	switch req := rpc.Command.(type) {",
		`	applied, _ := n.cfg.Machine.Applied()
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); !ok || req.PrevLogEntry != applied {
		return rpc
	}
	switch req := rpc.Command.(type) {`, "TestSimulation"},
	{"disks: a slow write halts the node", "cluster/disk.go", "	d.announce() // before", `	d.halt(fmt.Errorf("slow")) // before`, "TestSimulation"},
	{"disks: the election timeout is fixed", "cluster/diskspeed.go", "if s.vote < negligibleVote {", "if true {", "TestSimulation"},
	{"members: a recovering node elects itself", "cluster/electiontimer.go", "if st.missesEntries() {", "if false {", "TestSimulation"},
}

// Without -mutants, this only checks that each mutant still fits the source.
func TestCoreMutants(t *testing.T) {
	for _, m := range coreMutants {
		t.Run(m.name, func(t *testing.T) {
			changed := overlay(t, t.TempDir(), m.file, m.old, m.new)
			if !*mutantsFlag {
				return
			}
			args := []string{"test", "-overlay", changed, "-failfast", "-run", "^" + m.test + "$", "../../core/..."}
			if m.test == "TestSites" || m.test == "TestSimulation" {
				args = append(args[:len(args)-1], "../sim", "-timeout", "0", "-site-seeds", "100", "-seeds", "2000")
			}
			out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
			if !strings.Contains(string(out), "--- FAIL: "+m.test) {
				t.Errorf("%s did not fail (%v)", m.test, err)
			}
			t.Logf("%.400s", out)
		})
	}
}
