{{/* The chart's own parts of a pod. _template.tpl merges the user's values into them. */}}

{{/* Settings of the node, by their keys in the configuration file. */}}
{{- define "conclave.settings" -}}
{{- $own := printf "$(POD_NAME).%s" (include "conclave.domain" .) -}}
node_name: $(POD_NAME)
# The directory has the pod's name, so a pod never opens the data on another pod's volume.
data_dir: /var/lib/conclave/$(POD_NAME)
http.address: ":8200"
api.address: ":8210"
api.advertise: {{ $own }}:8210
peer.address: ":8201"
peer.advertise: {{ $own }}:8201
gossip.address: "[$(POD_IP)]:8202"
# An uninitialised pod waits for a join token. It creates a cluster only on request, and only if it detects no existing one.
join.addresses: $(JOIN_ADDRESSES)
join.token_file: /run/conclave/join/token
join.wait: "true"
{{- with (.Values.site).name }}
site: {{ . | quote }}
{{- else }}
{{- if (.Values.site).join }}{{ fail "site.join needs site.name, or the pods would become voters of the other site" }}{{ end }}
{{- end }}
{{- if .Values.metrics.enabled }}
metrics.address: ":9102"
{{- end }}
{{- if (.Values.pki).enabled }}
pki.address: ":8203"
pki.url: {{ .Values.pki.url | default (printf "http://%s-pki.%s.svc.%s" (include "conclave.name" .) .Release.Namespace .Values.clusterDomain) | quote }}
{{- end }}
{{- if ((.Values.audit).storage).size }}
audit.file: /var/log/conclave/$(POD_NAME)/audit.log
{{- end }}
{{- if .Values.unseal.keySecret }}
unseal.key_file: /run/conclave/unseal/key
{{- end }}
{{- end -}}

{{/* Not empty if the text "config" has the setting "key". */}}
{{- define "conclave.inFile" -}}
{{- $config := regexReplaceAll `"(\\.|[^"\\\n])*"|(#|//)[^\n]*|/\*(?s:.*?)\*/` (.config | default "") " " }}
{{- /* Without strings and comments, braces nest. $skip passes over anything at one level, and whole blocks. */}}
{{- $skip := `[^{}]` }}
{{- range until 4 }}{{ $skip = printf `(?:[^{}]|\{%s*\})` $skip }}{{ end }}
{{- if regexMatch (printf `^%s*\b%s\s*=` $skip (.key | replace "." (printf `\s*\{%s*\b` $skip))) $config }}true{{ end }}
{{- end -}}

{{/* The settings as flags. A flag overrides the file and the environment, so those that the user has set there are left out. */}}
{{- define "conclave.args" -}}
- server
- --config=/etc/conclave/node.hcl
{{- $variables := list }}
{{- range .Values.extraEnv }}{{ $variables = append $variables .name }}{{ end }}
{{- range $key, $value := include "conclave.settings" . | fromYaml }}
{{- $flag := $key | trimSuffix ".addresses" | replace "." "-" | replace "_" "-" }}
{{- $inFile := include "conclave.inFile" (dict "config" $.Values.config "key" $key) }}
{{- if not (or $inFile (has (printf "CONCLAVE_%s" ($flag | replace "-" "_" | upper)) $variables)) }}
- --{{ $flag }}={{ $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* "true" or "false". An upgrade changes nothing by default, because a log shipper may read the closed files.
"helm template" sees no cluster, so it shows a new release's default even with --is-upgrade. */}}
{{- define "conclave.compress" -}}
{{- if kindIs "bool" (.Values.audit).compress -}}
{{- .Values.audit.compress -}}
{{- else if or .Release.IsInstall (not (lookup "v1" "Service" .Release.Namespace (include "conclave.name" .))) -}}
true
{{- else -}}
{{- lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-config" (include "conclave.name" .)) | dig "data" "audit-compress" "false" -}}
{{- end -}}
{{- end -}}

{{/* The Service's name will not do as a default, because browsers cannot resolve it. */}}
{{- define "conclave.publicURL" -}}
{{- $host := (.Values.gateway).host | default (.Values.ingress).host -}}
{{- if .Values.publicURL -}}
{{- .Values.publicURL -}}
{{- else if and $host (not (hasPrefix "*" $host)) -}}
https://{{ $host }}
{{- end -}}
{{- end -}}

{{/* It shows which pods an upgrade will replace. */}}
{{- define "conclave.checksum" -}}
{{- include "conclave.pod" . | fromYaml | toJson | sha256sum -}}
{{- end -}}

{{- define "conclave.claims" -}}
- {{ merge (dict "name" "data") .Values.storage | toJson }}
{{- if ((.Values.audit).storage).size }}
- {{ merge (dict "name" "audit") .Values.audit.storage | toJson }}
{{- end }}
{{- end -}}

{{/* The fields of the ConfigMap. A change of any but node.hcl restarts no pod. */}}
{{- define "conclave.config" -}}
# Where a pod that starts looks for the cluster.
join-addresses: {{ include "conclave.addresses" . | quote }}
{{- range .Values.maintenance }}
{{- if not (regexMatch (printf "^%s-[0-6]$" (include "conclave.name" $)) .) }}{{ fail (printf "maintenance has %s, which is not the name of a pod" .) }}{{ end }}
{{- end }}
maintenance: {{ .Values.maintenance | default list | join "," | quote }}
# Only the next upgrade reads this.
audit-compress: {{ include "conclave.compress" . | quote }}
node.hcl: |
  # Further settings of the nodes. In the plain manifests, remove an argument or variable of the pods to set it here.
  {{- with .Values.config }}
  {{- . | nindent 2 }}
  {{- end }}
{{- end -}}

{{- define "conclave.podAnnotations" -}}
kubectl.kubernetes.io/default-container: conclave
checksum/config: {{ .Values.config | default "" | sha256sum | quote }}
{{- if and .Values.metrics.enabled (not .Values.metrics.podMonitor.enabled) }}
prometheus.io/scrape: "true"
prometheus.io/port: "9102"
{{- end }}
{{- end -}}

{{- define "conclave.podSecurityContext" -}}
runAsNonRoot: true
seccompProfile: {type: RuntimeDefault}
# Otherwise each start would make the data directory group-accessible, and the node would revert that with a warning.
fsGroupChangePolicy: OnRootMismatch
{{- end -}}

{{- define "conclave.env" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
# It is not in the pod's template, so a change of replicas restarts no pod.
- name: JOIN_ADDRESSES
  valueFrom: {configMapKeyRef: {name: {{ include "conclave.name" . }}-config, key: join-addresses}}
- name: CONCLAVE_MAINTENANCE
  valueFrom: {configMapKeyRef: {name: {{ include "conclave.name" . }}-config, key: maintenance, optional: true}}
# "operator diagnose" needs the two files too. An earlier release ignores the other variables, but would reject their flags.
{{- $files := pick (include "conclave.settings" . | fromYaml) "audit.file" "unseal.key_file" }}
{{- with include "conclave.publicURL" . }}{{ $_ := set $files "public_url" . }}{{ end }}
{{- range $key, $value := dict "audit.compress" (include "conclave.compress" .) "join.after_removal" "true" | merge $files }}
{{- if not (include "conclave.inFile" (dict "config" $.Values.config "key" $key)) }}
- {name: CONCLAVE_{{ $key | replace "." "_" | upper }}, value: {{ $value | quote }}}
{{- end }}
{{- end }}
# These three are for "kubectl exec".
- name: CONCLAVE_ADDR
  value: $(POD_NAME).{{ include "conclave.domain" . }}:8210
- name: CONCLAVE_CACERT
  value: /var/lib/conclave/$(POD_NAME)/ca.pem
- name: CONCLAVE_HOME
  value: /tmp/conclave
{{- end -}}

{{- define "conclave.volumeMounts" -}}
- {name: data, mountPath: /var/lib/conclave}
{{- if ((.Values.audit).storage).size }}
- {name: audit, mountPath: /var/log/conclave}
{{- end }}
- {name: config, mountPath: /etc/conclave, readOnly: true}
- {name: join, mountPath: /run/conclave/join, readOnly: true}
{{- if .Values.unseal.keySecret }}
- {name: unseal, mountPath: /run/conclave/unseal, readOnly: true}
{{- end }}
- {name: tmp, mountPath: /tmp}
{{- end -}}

{{- define "conclave.volumes" -}}
{{- $name := include "conclave.name" . -}}
- name: config
  configMap: {name: {{ $name }}-config}
- name: join
{{- if (.Values.site).join }}
  # No pod starts without a token, and a node with a token rejects "init", even while the other site is unreachable.
  secret: {secretName: {{ include "conclave.joinSecret" . | quote }}, items: [{key: token, path: token}], defaultMode: 288}
{{- else }}
  # The operator creates this Secret after initialising the cluster.
  secret: {secretName: {{ include "conclave.joinSecret" . | quote }}, optional: true, defaultMode: 288}
{{- end }}
{{- with .Values.unseal.keySecret }}
# If the Secret is lost, the pods must still start, so that key shares can unseal them.
- name: unseal
  secret: {secretName: {{ . | quote }}, optional: true, defaultMode: 288}
{{- end }}
- name: tmp
  emptyDir: {medium: Memory, sizeLimit: 16Mi}
{{- end -}}
