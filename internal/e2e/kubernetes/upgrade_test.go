package kubernetes_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testkubelet"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

const (
	release050 = "9fc0d602"
	compresses = "kubectl get configmap conclave-config --output 'jsonpath={.data.audit-compress}'"
)

// keepPending deletes a pod, and keeps its successor from being scheduled.
func (o *operator) keepPending(name string) (schedule func()) {
	o.run("kubectl annotate node machine " + testkubelet.Unschedulable + "=" + name + " && kubectl delete pod " + name)
	return func() { o.run("kubectl annotate node machine " + testkubelet.Unschedulable + "-") }
}

func TestUpgradeFromTheReleasedChart(t *testing.T) {
	o := newOperator(t, release050)
	o.install(3)
	o.useChart("")
	defer o.traffic()()

	schedule := o.keepPending("conclave-0")
	o.restartsNoPod(func() {
		refusal := o.fails(upgrade+"--set image.tag=1.3.0", "while conclave-0 is not ready")
		o.run(upgrade + "--dry-run=server " + regexp.MustCompile(`--set forceRevision=\d+`).FindString(refusal))
	})
	schedule()
	o.awaitVoters(3)

	o.restartsNoPod(func() {
		o.fails(upgrade+`--set image.tag=1.3.0 --set-literal 'config=log { levle = "debug" }'`, "conclave-check")
		if log := o.run("kubectl logs conclave-check"); !strings.Contains(log, "levle") {
			t.Errorf("the check does not name the setting:\n%s", log)
		}
		o.fails(upgrade+"--set image.tag=mistyped --timeout 5s", "pre-upgrade")
		if got := o.run("kubectl get pod conclave-check --output 'jsonpath={.spec.terminationGracePeriodSeconds}'"); got != "0" {
			t.Errorf("the pending check has a grace period of %s s, so the next upgrade may find it terminating", got)
		}
		o.fails(upgrade+"--set replicas=1", "still a member")
		o.fails(upgrade+"--set fullnameOverride=other", "Keep the name")
		o.fails(upgrade+"--set podSecurityContext.runAsUser=1000", "owns the nodes' files")
		o.fails(upgrade+"--set 'maintenance={conclave1}'", "not the name of a pod")
		o.fails(upgrade+"--set audit.storage.size=1Gi", "only at installation")
	})

	role := testmanual.Open(t, operationsPage).Section("Let a CI job upgrade the release").Block("yaml").Save(testmanual.Unix, o.dir, "role.yaml")
	o.run("kubectl apply --filename " + role + " && kubectl create rolebinding deployer --role conclave-deployer --user deployer")
	const asDeployer = "--kube-as-user deployer "
	o.fails(upgrade+asDeployer+`--set image.tag=1.3.0 --set-literal 'config=log { levle = "debug" }'`, "levle")
	o.follow(helmPage, "Upgrade the release", asDeployer)
	o.awaitVoters(3)
	if got := o.run("kubectl get pods --output 'jsonpath={..containers[0].image}' && " + compresses); strings.Count(got, ":1.3.0") != 3 ||
		!strings.HasSuffix(got, "false") {
		t.Errorf("the images, and whether the audit log is compressed: %s", got)
	}

	// Kubernetes waits for the highest pod, so the chart lets an upgrade repair that one.
	schedule = o.keepPending("conclave-2")
	o.run(upgrade + "--set audit.compress=true")
	testwait.Equal(t, "the updated pods", "1", func() string {
		return o.Kubectl(t, "", "get", "statefulset", "conclave", "--output", "jsonpath={.status.updatedReplicas}")
	})
	schedule()
	o.run(rollout)
	o.awaitVoters(3)
}
