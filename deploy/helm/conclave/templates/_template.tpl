{{/* The template of the nodes' pods. */}}
{{- define "conclave.pod" -}}
{{- $name := include "conclave.name" . -}}
metadata:
  labels: {{- include "conclave.mergeMap" (dict "chart" (include "conclave.labels" . | fromYaml) "user" .Values.podLabels "strings" true) | nindent 4 }}
  annotations: {{- include "conclave.mergeMap" (dict "chart" (include "conclave.podAnnotations" . | fromYaml) "user" .Values.podAnnotations "strings" true) | nindent 4 }}
spec:
  serviceAccountName: {{ $name }}
  # The variables for Services would begin with CONCLAVE_, as the settings do.
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ add .Values.stopDelaySeconds 30 }}
  securityContext: {{- include "conclave.mergeMap" (dict "chart" (include "conclave.podSecurityContext" . | fromYaml) "user" .Values.podSecurityContext) | nindent 4 }}
  affinity:
    podAntiAffinity:
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "conclave.selector" . | nindent 14 }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- include "conclave.selector" . | nindent 16 }}
      {{- end }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "conclave.selector" . | nindent 10 }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . | quote }}
  {{- end }}
  containers:
    - name: conclave
      {{- with .Values.image }}
      image: "{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}"
      imagePullPolicy: {{ .pullPolicy }}
      {{- end }}
      args: {{- include "conclave.args" . | nindent 8 }}
      env: {{- include "conclave.mergeList" (dict "chart" (include "conclave.env" . | fromYamlArray) "user" .Values.extraEnv "key" "name") | nindent 8 }}
      ports:
        - {name: https, containerPort: 8200}
        {{- if (.Values.pki).enabled }}
        - {name: pki, containerPort: 8203}
        {{- end }}
        - {name: api, containerPort: 8210}
        - {name: peer, containerPort: 8201}
        - {name: gossip, containerPort: 8202}
        - {name: gossip-udp, containerPort: 8202, protocol: UDP}
        {{- if .Values.metrics.enabled }}
        - {name: metrics, containerPort: 9102}
        {{- end }}
      readinessProbe:
        httpGet: {path: "/v1/sys/health?standbyok=true{{ if (.Values.site).name }}&drsecondarycode=200{{ end }}", port: https, scheme: HTTPS}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 2
      # A pod that is sealed or uninitialised is live: a restart would fix nothing.
      startupProbe:
        httpGet: {path: /v1/sys/live, port: https, scheme: HTTPS}
        periodSeconds: 1
        timeoutSeconds: 5
        failureThreshold: 900
      livenessProbe:
        httpGet: {path: /v1/sys/live, port: https, scheme: HTTPS}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      # The pod serves until the Services have dropped it. On SIGTERM it then finishes its requests, and steps down if it is the leader.
      lifecycle:
        preStop:
          sleep: {seconds: {{ .Values.stopDelaySeconds }}}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      terminationMessagePolicy: FallbackToLogsOnError
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts: {{- include "conclave.mergeList" (dict "chart" (include "conclave.volumeMounts" . | fromYamlArray) "user" .Values.extraVolumeMounts "key" "mountPath") | nindent 8 }}
    {{- with .Values.extraContainers }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  volumes: {{- include "conclave.mergeList" (dict "chart" (include "conclave.volumes" . | fromYamlArray) "user" .Values.extraVolumes "key" "name") | nindent 4 }}
{{- end -}}
