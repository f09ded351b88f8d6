{{/* The name of all objects. It is so short that the names of pods and of their revisions stay valid. */}}
{{- define "conclave.name" -}}
{{- ternary .Release.Name (printf "%s-conclave" .Release.Name) (contains "conclave" .Release.Name) | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* What follows a pod's name in DNS. */}}
{{- define "conclave.domain" -}}
{{ include "conclave.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The API addresses of all pods, separated by commas. */}}
{{- define "conclave.addresses" -}}
{{- range $i := until (int .Values.replicas) -}}
{{ if $i }},{{ end }}{{ include "conclave.name" $ }}-{{ $i }}.{{ include "conclave.domain" $ }}:8210
{{- end -}}
{{- end -}}

{{- define "conclave.selector" -}}
app.kubernetes.io/name: conclave
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "conclave.labels" -}}
{{ include "conclave.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end -}}
