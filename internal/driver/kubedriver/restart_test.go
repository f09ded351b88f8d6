package kubedriver

import (
	"encoding/json"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/validate/content"
)

func TestARolloutEndsWithItsLastOldPod(t *testing.T) {
	const done = `"replicas": 3, "updatedReplicas": 3, "availableReplicas": 3`
	for _, c := range []struct {
		kind, spec, status, want string
		stuck                    bool
	}{
		{deployment, "", done, "", false},
		{deployment, `, "paused": true`, done, "", false},
		{deployment, `, "replicas": 0`, `"replicas": 0`, "", false},
		{deployment, "", done + `, "observedGeneration": 1`, "has not seen", false},
		{deployment, "", done + `, "updatedReplicas": 1`, "1 of 3", false},
		{deployment, "", done + `, "replicas": 4`, "old ones", false},
		{deployment, "", done + `, "terminatingReplicas": 1`, "old ones", false},
		{deployment, "", done + `, "availableReplicas": 2`, "not all available", false},
		{deployment, `, "paused": true`, `"replicas": 3`, "paused", true},
		{deployment, "", `"conditions": [{"type": "Progressing", "reason": "ProgressDeadlineExceeded"}]`, "deadline", true},
		{statefulSet, `, "updateStrategy": {"type": "OnDelete"}`, done, "", false},
		{statefulSet, `, "updateStrategy": {"rollingUpdate": {"partition": 1}}`, done + `, "updatedReplicas": 1`, "1 of 3", false},
		{statefulSet, `, "updateStrategy": {"rollingUpdate": {"partition": 1}}`, done + `, "updatedReplicas": 2`, "partition", true},
		{daemonSet, "", `"desiredNumberScheduled": 2, "updatedNumberScheduled": 2, "numberAvailable": 2`, "", false},
		{daemonSet, `, "updateStrategy": {"type": "OnDelete"}`, `"desiredNumberScheduled": 2, "numberAvailable": 2`, "OnDelete", true},
	} {
		var w workload
		if err := json.Unmarshal([]byte(`{"metadata": {"generation": 2}, "spec": {"replicas": 3`+c.spec+`}, "status": {"observedGeneration": 2, `+c.status+`}}`), &w); err != nil {
			t.Fatal(err)
		}
		if got, stuck := w.rollout(c.kind); !strings.Contains(got, c.want) || (got == "") != (c.want == "") || stuck != c.stuck {
			t.Errorf("%+v: got %q, %v", c, got, stuck)
		}
	}
}

func TestEachSecretHasAValidAnnotation(t *testing.T) {
	long := strings.Repeat("a.", 100)
	for _, secret := range []string{"api", long + "1"} {
		if problems := content.IsLabelKey(annotation(secret)); problems != nil || annotation(secret) == annotation(long+"2") {
			t.Errorf("got %s: %v", annotation(secret), problems)
		}
	}
}
