{{- /* The checks before an upgrade. They need the cluster, so "helm template" has none. */}}
{{- if .Release.IsUpgrade }}
{{- $name := include "conclave.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $risk := "" }}

{{- /* Kubernetes rejects other claims too, but only after Helm has changed the other objects, and without saying why. */}}
{{- with $set }}
{{- $claims := include "conclave.claims" $ | fromYamlArray }}
{{- if ne (len $claims) (len .spec.volumeClaimTemplates) }}
{{- fail "the audit volume can be added or removed only at installation: restore the earlier audit.storage.size" }}
{{- end }}
{{- $before := dig "metadata" "annotations" "conclave/sizes" "" . }}
{{- if and $before (ne $before (include "conclave.sizes" $)) }}
{{- fail (printf "the volumes have %s, and Kubernetes cannot change that to %s through a StatefulSet. To keep it, as after a failed rollback, set storage.size to that. Otherwise enlarge each claim, run 'kubectl delete statefulset %s --cascade=orphan', and repeat this command: see docs/operations/kubernetes-runbooks.md" $before (include "conclave.sizes" $) $name) }}
{{- end }}
{{- $user := dig "securityContext" "runAsUser" 0 .spec.template.spec | int }}
{{- if and $user (ne $user (($.Values.podSecurityContext).runAsUser | default $user | int)) }}
{{- $risk = printf "the user %d owns the nodes' files, so they cannot start with another runAsUser. Keep that one" $user }}
{{- end }}
{{- else }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if and $.Chart.IsRoot (eq $.Release.Name (dig "annotations" "meta.helm.sh/release-name" "" .metadata)) }}
{{- $risk = printf "renaming %s to %s would replace all pods with empty ones. Keep the name" .metadata.name $name }}
{{- end }}
{{- end }}
{{- range include "conclave.claims" . | fromYamlArray }}
{{- $claim := printf "%s-%s-0" .name $name }}
{{- $size := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim | dig "spec" "resources" "requests" "storage" .size }}
{{- if ne $size .size }}{{ fail (printf "the claim %s has %s, not %s: enlarge the claims with 'kubectl patch pvc', or set that size" $claim $size .size) }}{{ end }}
{{- end }}
{{- end }}

{{- /* The controller replaces pods from the highest number down. It waits for a higher pod that is not ready, but not for a lower one. */}}
{{- $checksum := include "conclave.checksum" . }}
{{- $replicas := int .Values.replicas }}
{{- $notReady := list }}
{{- $replaces := false }}
{{- range $i := until 7 }}
{{- $podName := printf "%s-%d" $name $i }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName }}
{{- $outdated := and $pod (ne $checksum (dig "metadata" "annotations" "checksum/pod" "" $pod)) }}
{{- $replaces = or $replaces $outdated }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp)) }}
{{- end }}
{{- if not $isReady }}
{{- $notReady = append $notReady $podName }}
{{- else if ge $i $replicas }}
{{- $risk = printf "%s is still a member, so deleting it risks the quorum. First run 'conclave operator remove' for each pod that goes" $podName }}
{{- else if and $notReady $outdated }}
{{- $risk = printf "this upgrade would stop %s while %s is not ready, which risks the quorum. Make all pods ready first" $podName (join " and " $notReady) }}
{{- end }}
{{- end }}
{{- if and $risk (ne (int .Values.forceRevision) (int .Release.Revision)) }}
{{- fail (printf "%s, or accept an outage with --set forceRevision=%d" $risk (int .Release.Revision)) }}
{{- end }}

{{- /* A pod with the new image and settings, but without the data, runs "conclave server --check". */}}
{{- if $replaces }}
{{- $pod := include "conclave.pod" . | fromYaml }}
{{- $node := omit (first $pod.spec.containers) "readinessProbe" "startupProbe" "livenessProbe" "lifecycle" }}
{{- $_ := set $node "args" (append $node.args "--check") }}
{{- $sidecars := list }}
{{- range rest $pod.spec.containers }}{{ $sidecars = append $sidecars (set . "restartPolicy" "Always") }}{{ end }}
{{- $volumes := list (dict "name" "config" "configMap" (dict "name" (printf "%s-check" $name))) }}
{{- $volumes = concat $volumes (.Values.extraVolumes | default list) }}
{{- range include "conclave.claims" . | fromYamlArray }}{{ $volumes = append $volumes (dict "name" .name "emptyDir" dict) }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-check
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data: {{- include "conclave.config" . | nindent 2 }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check
  namespace: {{ .Release.Namespace | quote }}
  # With the nodes' name label, the Services and the disruption budget would select it.
  labels: {{- set $pod.metadata.labels "app.kubernetes.io/name" (printf "%s-check" $name) | toYaml | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    # An injected proxy would keep the pod running.
    {{- merge (dict "sidecar.istio.io/inject" "false" "linkerd.io/inject" "disabled") (omit $pod.metadata.annotations "prometheus.io/scrape") | toYaml | nindent 4 }}
spec:
  {{- omit $pod.spec "affinity" "topologySpreadConstraints" "containers" "volumes" "terminationGracePeriodSeconds" | toYaml | nindent 2 }}
  # Helm 4 does not always wait until the pod of a failed check is deleted. If that pod still exists, Helm updates it and then times out.
  # Without a grace period, the API server deletes it at once.
  terminationGracePeriodSeconds: 0
  restartPolicy: Never
  initContainers: {{- toYaml $sidecars | nindent 4 }}
  containers: {{- list $node | toYaml | nindent 4 }}
  volumes: {{- include "conclave.mergeList" (dict "chart" $pod.spec.volumes "user" $volumes "key" "name") | nindent 4 }}
{{- end }}
{{- end }}
