package kubedriver

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/provider/kube"
)

// This file restarts workloads as kubectl rollout restart does: with an annotation on the pod template.

var _ destination.Restarter = Driver{}

const deployment, statefulSet, daemonSet = "Deployment", "StatefulSet", "DaemonSet"

// A workload has the fields of the three kinds of apps/v1 that matter here.
type workload struct {
	Metadata metav1.ObjectMeta
	Spec     struct {
		Template       corev1.PodTemplateSpec
		Replicas       int
		Paused         bool
		UpdateStrategy struct {
			Type          string
			RollingUpdate struct{ Partition int }
		}
	}
	Status struct {
		ObservedGeneration                                                int64
		Replicas, UpdatedReplicas, AvailableReplicas, TerminatingReplicas int
		DesiredNumberScheduled, UpdatedNumberScheduled, NumberAvailable   int
		Conditions                                                        []struct{ Type, Reason string }
	}
}

// annotation returns the key for a Secret. Each has its own, because a workload may use several. A key's name has at most 63 characters.
func annotation(secret string) string {
	if len(secret) > 63 {
		secret = secret[:30] + "_" + destination.Digest(engine.Secret(secret))
	}
	return destination.OwnerTag + "/" + secret
}

// sendApps sends a request about the workloads of a kind, and decodes the response.
func sendApps(ctx context.Context, c *connection.Client, namespace, kind string, into any, request func(*rest.RESTClient) *rest.Request) error {
	cluster, err := kube.Of(c)
	if err != nil {
		return err
	}
	api, err := cluster.Core()
	if err != nil {
		return err
	}
	result := request(api).AbsPath("/apis/apps/v1").Namespace(namespace).Resource(strings.ToLower(kind) + "s").MaxRetries(0).Do(ctx)
	if err := decode(result, nil); err != nil {
		return err
	}
	body, _ := result.Raw() // decode has checked it
	return json.Unmarshal(body, into)
}

// Workloads implements destination.Restarter.
func (Driver) Workloads(ctx context.Context, c *connection.Client, namespace, secret string) (all []destination.Workload, failure error) {
	for _, kind := range []string{deployment, statefulSet, daemonSet} {
		for next, more := "", true; more; more = next != "" {
			var page struct {
				Metadata metav1.ListMeta
				Items    []workload
			}
			err := sendApps(ctx, c, namespace, kind, &page, func(api *rest.RESTClient) *rest.Request {
				return api.Get().Param("limit", "100").Param("continue", next)
			})
			if err != nil {
				if failure == nil {
					failure = kube.Explain(ctx, "listing the "+kind+"s", err)
				}
				break
			}
			for _, w := range page.Items {
				if w.Metadata.DeletionTimestamp == nil && uses(&w.Spec.Template.Spec, secret) {
					all = append(all, w.describe(kind, secret))
				}
			}
			next = page.Metadata.Continue
		}
	}
	return all, failure
}

// Restart implements destination.Restarter.
func (Driver) Restart(ctx context.Context, c *connection.Client, namespace, secret string, w destination.Workload, change time.Time) (destination.Workload, error) {
	type object = map[string]any
	patch, err := json.Marshal(object{"metadata": object{"resourceVersion": w.Version},
		"spec": object{"template": object{"metadata": object{"annotations": object{annotation(secret): change.UTC().Format(time.RFC3339Nano)}}}}})
	var patched workload
	if err == nil {
		err = sendApps(ctx, c, namespace, w.Kind, &patched, func(api *rest.RESTClient) *rest.Request {
			return api.Patch(types.MergePatchType).Name(w.Name).Param("fieldManager", "conclave").Body(patch)
		})
	}
	if err != nil {
		return w, kube.Explain(ctx, "patching the "+w.Kind, err)
	}
	return patched.describe(w.Kind, secret), nil
}

// uses reports whether a pod's containers see a Secret. An image pull secret does not count, because the kubelet reads it for each pull.
func uses(pod *corev1.PodSpec, secret string) bool {
	var names []string
	for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
		for _, v := range c.Env {
			if v.ValueFrom != nil && v.ValueFrom.SecretKeyRef != nil {
				names = append(names, v.ValueFrom.SecretKeyRef.Name)
			}
		}
		for _, from := range c.EnvFrom {
			if from.SecretRef != nil {
				names = append(names, from.SecretRef.Name)
			}
		}
	}
	for _, v := range pod.Volumes {
		if v.Secret != nil {
			names = append(names, v.Secret.SecretName)
		}
		for _, source := range cmp.Or(v.Projected, &corev1.ProjectedVolumeSource{}).Sources {
			if source.Secret != nil {
				names = append(names, source.Secret.Name)
			}
		}
	}
	return slices.Contains(names, secret)
}

func (w *workload) describe(kind, secret string) destination.Workload {
	out := destination.Workload{Kind: kind, Name: w.Metadata.Name, Version: w.Metadata.ResourceVersion}
	out.Restarted, _ = time.Parse(time.RFC3339Nano, w.Spec.Template.Annotations[annotation(secret)]) // any other text counts as no restart
	out.Rollout, out.Stuck = w.rollout(kind)
	return out
}

// rollout is stricter than kubectl rollout status: no pod with the old value may be left, even if the update strategy keeps it.
func (w *workload) rollout(kind string) (progress string, stuck bool) {
	s, strategy := w.Status, w.Spec.UpdateStrategy
	wanted, updated, available, old := w.Spec.Replicas, s.UpdatedReplicas, s.AvailableReplicas, s.Replicas-s.UpdatedReplicas+s.TerminatingReplicas
	if kind == daemonSet {
		wanted, updated, available = s.DesiredNumberScheduled, s.UpdatedNumberScheduled, s.NumberAvailable
	}
	switch {
	case s.ObservedGeneration < w.Metadata.Generation:
		return "its controller has not seen the change yet", false
	case updated >= wanted && available >= wanted && old <= 0:
		return "", false
	case w.Spec.Paused:
		return "it is paused: resume it with kubectl rollout resume", true
	case updated < wanted && strategy.Type == "OnDelete":
		return "its update strategy is OnDelete: delete its old pods", true
	case updated < wanted && strategy.RollingUpdate.Partition > 0 && updated >= wanted-strategy.RollingUpdate.Partition:
		return "its partition keeps old pods: lower the partition to 0", true
	case slices.Contains(s.Conditions, struct{ Type, Reason string }{"Progressing", "ProgressDeadlineExceeded"}):
		return "it has exceeded its progress deadline: check its new pods", true
	case updated < wanted:
		return fmt.Sprintf("%d of %d pods are updated", updated, wanted), false
	}
	return "its new pods are not all available, or old ones are still running", false
}
