{{/* The name of the application. A parent chart's alias changes it, so that one release can have two clusters. */}}
{{- define "conclave.app" -}}
{{- .Values.nameOverride | default (.Chart.Name | lower | replace "_" "-") -}}
{{- end -}}

{{/* The name of all objects. It is kept short, so that the names of pods and of their revisions stay valid. */}}
{{- define "conclave.name" -}}
{{- $app := include "conclave.app" . -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $app) (contains $app .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* What follows a pod's name in DNS. */}}
{{- define "conclave.domain" -}}
{{- (.Values.site).domain | default (printf "%s-nodes.%s.svc.%s" (include "conclave.name" .) .Release.Namespace .Values.clusterDomain) -}}
{{- end -}}

{{- define "conclave.joinSecret" -}}
{{- .Values.joinSecret | default (printf "%s-join" (include "conclave.name" .)) -}}
{{- end -}}

{{/* The API addresses of all pods and of the other site, separated by commas. */}}
{{- define "conclave.addresses" -}}
{{- range $i := until (int .Values.replicas) -}}
{{ if $i }},{{ end }}{{ include "conclave.name" $ }}-{{ $i }}.{{ include "conclave.domain" $ }}:8210
{{- end -}}
{{- range (.Values.site).join }},{{ . }}{{ end -}}
{{- end -}}

{{/* It follows podLabels, or it would not select the pods. */}}
{{- define "conclave.selector" -}}
{{- $user := .Values.podLabels | default dict -}}
app.kubernetes.io/name: {{ get $user "app.kubernetes.io/name" | default (include "conclave.app" .) | quote }}
app.kubernetes.io/instance: {{ get $user "app.kubernetes.io/instance" | default .Release.Name | quote }}
{{- end -}}

{{- define "conclave.labels" -}}
{{ include "conclave.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end -}}

{{/* The map "chart" with the entries of "user" in place of its own. null removes an entry. "strings" converts the values, for labels. */}}
{{- define "conclave.mergeMap" -}}
{{- $all := deepCopy .chart -}}
{{- range $key, $value := .user -}}
{{- if kindIs "invalid" $value -}}
{{- $_ := unset $all $key -}}
{{- else -}}
{{- $_ := set $all $key (ternary (toString $value) $value (hasKey $ "strings")) -}}
{{- end -}}
{{- end -}}
{{- toYaml $all -}}
{{- end -}}

{{/* The list "chart" followed by the list "user". An item with the same "key" replaces the chart's in place, because variables refer to earlier ones. */}}
{{- define "conclave.mergeList" -}}
{{- $items := dict -}}
{{- $order := list -}}
{{- range concat .chart (.user | default list) -}}
{{- $order = append $order (get . $.key) -}}
{{- $_ := set $items (get . $.key) . -}}
{{- end -}}
{{- $all := list -}}
{{- range uniq $order -}}
{{- $all = append $all (get $items .) -}}
{{- end -}}
{{- toYaml $all -}}
{{- end -}}

{{/* The volumes' sizes as they were written. Kubernetes stores 1024Mi as 1Gi. */}}
{{- define "conclave.sizes" -}}
{{- list .Values.storage.size ((.Values.audit).storage).size | compact | join "," -}}
{{- end -}}
