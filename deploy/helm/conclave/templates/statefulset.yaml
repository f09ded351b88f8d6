{{- $name := include "conclave.name" . -}}
{{- $own := printf "$(POD_NAME).%s" (include "conclave.domain" .) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No pod is ready without a majority, so none may wait for another to be ready.
  podManagementPolicy: Parallel
  # An upgrade goes on when the last pod has been serving for so long, and has caught up.
  minReadySeconds: 15
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "conclave.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: conclave
        checksum/config: {{ .Values.config | sha256sum | quote }}
        {{- if .Values.metrics.enabled }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "9102"
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      # The variables for Services would begin with CONCLAVE_, as the settings do.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add .Values.stopDelaySeconds 30 }}
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
        # Otherwise each start would let the group write to the data directory, which a node refuses.
        fsGroupChangePolicy: OnRootMismatch
        {{- with .Values.podSecurityContext }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "conclave.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "conclave.selector" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "conclave.selector" . | nindent 14 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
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
          args:
            - server
            - --config=/etc/conclave/node.hcl
            - --node-name=$(POD_NAME)
            # The directory has the pod's name, so a pod never opens the data on another pod's volume.
            - --data-dir=/var/lib/conclave/$(POD_NAME)
            - --http-address=:8200
            - --api-address=:8210
            - --api-advertise={{ $own }}:8210
            - --peer-address=:8201
            - --peer-advertise={{ $own }}:8201
            - --gossip-address=[$(POD_IP)]:8202
            # An empty pod waits for a token. It founds a cluster only if it is told to, and if there is no sign of one.
            - --join={{ include "conclave.addresses" . }}
            - --join-token-file=/run/conclave/join/token
            - --join-wait
            {{- if .Values.metrics.enabled }}
            - --metrics-address=:9102
            {{- end }}
            {{- if .Values.unseal.keySecret }}
            - --unseal-key-file=/run/conclave/unseal/key
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # These three are for "kubectl exec".
            - name: CONCLAVE_ADDR
              value: {{ $own }}:8210
            - name: CONCLAVE_CACERT
              value: /var/lib/conclave/$(POD_NAME)/ca.pem
            - name: CONCLAVE_HOME
              value: /tmp/conclave
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: https, containerPort: 8200}
            - {name: api, containerPort: 8210}
            - {name: peer, containerPort: 8201}
            - {name: gossip, containerPort: 8202}
            - {name: gossip-udp, containerPort: 8202, protocol: UDP}
            {{- if .Values.metrics.enabled }}
            - {name: metrics, containerPort: 9102}
            {{- end }}
          readinessProbe:
            httpGet: {path: "/v1/sys/health?standbyok=true", port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # A pod that is sealed or empty is alive: a restart would mend nothing.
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
          # The pod serves until the Services have dropped it. Then SIGTERM has it finish its requests and hand over what it leads.
          lifecycle:
            preStop:
              sleep: {seconds: {{ .Values.stopDelaySeconds }}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/conclave}
            - {name: config, mountPath: /etc/conclave, readOnly: true}
            - {name: join, mountPath: /run/conclave/join, readOnly: true}
            {{- if .Values.unseal.keySecret }}
            - {name: unseal, mountPath: /run/conclave/unseal, readOnly: true}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}-config}
        # The operator makes this Secret when the cluster is founded.
        - name: join
          secret: {secretName: {{ $name }}-join, optional: true, defaultMode: 288}
        {{- with .Values.unseal.keySecret }}
        # If the Secret is lost, the pods must still start, so that shares can open them.
        - name: unseal
          secret: {secretName: {{ . | quote }}, optional: true, defaultMode: 288}
        {{- end }}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
