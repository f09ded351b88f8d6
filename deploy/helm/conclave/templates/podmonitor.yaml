{{- if .Values.metrics.podMonitor.enabled }}
{{- if not .Values.metrics.enabled }}{{ fail "metrics.podMonitor.enabled needs metrics.enabled" }}{{ end -}}
# One scrape job for this cluster, with sealed and empty pods too.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "conclave.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.mergeMap" (dict "chart" (include "conclave.labels" . | fromYaml) "user" .Values.metrics.podMonitor.labels "strings" true) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
  # The alert ConclaveNodeDown recognises the pods by this label.
  podTargetLabels: [app.kubernetes.io/name]
  podMetricsEndpoints:
    - port: metrics
      {{- with .Values.metrics.podMonitor.interval }}
      interval: {{ . | quote }}
      {{- end }}
      relabelings:
        # A pod keeps its name when it restarts, and not its address.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
