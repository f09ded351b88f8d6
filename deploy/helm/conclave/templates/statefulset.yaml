{{- $name := include "conclave.name" . -}}
{{- $pod := include "conclave.pod" . | fromYaml -}}
{{- $_ := set $pod.metadata.annotations "checksum/pod" (include "conclave.checksum" .) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations:
    conclave/sizes: {{ include "conclave.sizes" . | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No pod is ready without a quorum, so none may wait for another to be ready.
  podManagementPolicy: Parallel
  # A pod counts as available when it has been serving for this long.
  minReadySeconds: 15
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
  template: {{- toYaml $pod | nindent 4 }}
  volumeClaimTemplates:
    {{- range include "conclave.claims" . | fromYamlArray }}
    - metadata:
        name: {{ .name }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .size }}
    {{- end }}
