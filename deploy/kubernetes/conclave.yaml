# Three nodes in the namespace conclave; see docs/operations/helm.md. "make generate" makes this file from the chart.
---
# Source: conclave/templates/budget.yaml
# Machines are drained one pod at a time, and only while all other pods are unsealed.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: conclave
  namespace: "conclave"
  labels:
    app.kubernetes.io/name: "conclave"
    app.kubernetes.io/instance: "conclave"
    app.kubernetes.io/version: "0.7.0"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "conclave"
      app.kubernetes.io/instance: "conclave"

---
# Source: conclave/templates/account.yaml
# It has no permissions: the nodes never talk to Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: conclave
  namespace: "conclave"
  labels:
    app.kubernetes.io/name: "conclave"
    app.kubernetes.io/instance: "conclave"
    app.kubernetes.io/version: "0.7.0"
automountServiceAccountToken: false

---
# Source: conclave/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: conclave-config
  namespace: "conclave"
  labels:
    app.kubernetes.io/name: "conclave"
    app.kubernetes.io/instance: "conclave"
    app.kubernetes.io/version: "0.7.0"
data:
  # Where a pod that starts looks for the cluster.
  join-addresses: "conclave-0.conclave-nodes.conclave.svc.cluster.local:8210,conclave-1.conclave-nodes.conclave.svc.cluster.local:8210,conclave-2.conclave-nodes.conclave.svc.cluster.local:8210"
  maintenance: ""
  # Only the next upgrade reads this.
  audit-compress: "true"
  node.hcl: |
    # Further settings of the nodes. In the plain manifests, remove an argument or variable of the pods to set it here.

---
# Source: conclave/templates/services.yaml
# For clients: the ready pods.
apiVersion: v1
kind: Service
metadata:
  name: conclave
  namespace: "conclave"
  labels:
    app.kubernetes.io/name: "conclave"
    app.kubernetes.io/instance: "conclave"
    app.kubernetes.io/version: "0.7.0"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "conclave"
    app.kubernetes.io/instance: "conclave"
  ports:
    - {name: https, port: 8200, targetPort: https}
    - {name: api, port: 8210, targetPort: api}
---
# Source: conclave/templates/services.yaml
# For nodes, key holders and Prometheus: a DNS name for each pod, even while it is sealed or uninitialised.
apiVersion: v1
kind: Service
metadata:
  name: conclave-nodes
  namespace: "conclave"
  labels:
    app.kubernetes.io/name: "conclave"
    app.kubernetes.io/instance: "conclave"
    app.kubernetes.io/version: "0.7.0"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "conclave"
    app.kubernetes.io/instance: "conclave"
  ports:
    - {name: https, port: 8200, targetPort: https}
    - {name: api, port: 8210, targetPort: api}
    - {name: peer, port: 8201, targetPort: peer}
    - {name: metrics, port: 9102, targetPort: metrics}

---
# Source: conclave/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: conclave
  namespace: "conclave"
  labels:
    app.kubernetes.io/name: "conclave"
    app.kubernetes.io/instance: "conclave"
    app.kubernetes.io/version: "0.7.0"
  annotations:
    conclave/sizes: "10Gi"
spec:
  replicas: 3
  serviceName: conclave-nodes
  # No pod is ready without a quorum, so none may wait for another to be ready.
  podManagementPolicy: Parallel
  # A pod counts as available when it has been serving for this long.
  minReadySeconds: 15
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      app.kubernetes.io/name: "conclave"
      app.kubernetes.io/instance: "conclave"
  template:
    metadata:
      annotations:
        checksum/config: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
        checksum/pod: d41788442c2b22fa0c98ff97af03727285ffe86e2e4c74228318746dab19e89a
        kubectl.kubernetes.io/default-container: conclave
        prometheus.io/port: "9102"
        prometheus.io/scrape: "true"
      labels:
        app.kubernetes.io/instance: conclave
        app.kubernetes.io/name: conclave
        app.kubernetes.io/version: 0.7.0
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/instance: conclave
                app.kubernetes.io/name: conclave
            topologyKey: kubernetes.io/hostname
      containers:
      - args:
        - server
        - --config=/etc/conclave/node.hcl
        - --api-address=:8210
        - --api-advertise=$(POD_NAME).conclave-nodes.conclave.svc.cluster.local:8210
        - --data-dir=/var/lib/conclave/$(POD_NAME)
        - --gossip-address=[$(POD_IP)]:8202
        - --http-address=:8200
        - --join=$(JOIN_ADDRESSES)
        - --join-token-file=/run/conclave/join/token
        - --join-wait=true
        - --metrics-address=:9102
        - --node-name=$(POD_NAME)
        - --peer-address=:8201
        - --peer-advertise=$(POD_NAME).conclave-nodes.conclave.svc.cluster.local:8201
        - --unseal-key-file=/run/conclave/unseal/key
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: JOIN_ADDRESSES
          valueFrom:
            configMapKeyRef:
              key: join-addresses
              name: conclave-config
        - name: CONCLAVE_MAINTENANCE
          valueFrom:
            configMapKeyRef:
              key: maintenance
              name: conclave-config
              optional: true
        - name: CONCLAVE_AUDIT_COMPRESS
          value: "true"
        - name: CONCLAVE_JOIN_AFTER_REMOVAL
          value: "true"
        - name: CONCLAVE_UNSEAL_KEY_FILE
          value: /run/conclave/unseal/key
        - name: CONCLAVE_ADDR
          value: $(POD_NAME).conclave-nodes.conclave.svc.cluster.local:8210
        - name: CONCLAVE_CACERT
          value: /var/lib/conclave/$(POD_NAME)/ca.pem
        - name: CONCLAVE_HOME
          value: /tmp/conclave
        image: registry.example.org/conclave:0.7.0
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            sleep:
              seconds: 5
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /v1/sys/live
            port: https
            scheme: HTTPS
          periodSeconds: 10
          timeoutSeconds: 5
        name: conclave
        ports:
        - containerPort: 8200
          name: https
        - containerPort: 8210
          name: api
        - containerPort: 8201
          name: peer
        - containerPort: 8202
          name: gossip
        - containerPort: 8202
          name: gossip-udp
          protocol: UDP
        - containerPort: 9102
          name: metrics
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /v1/sys/health?standbyok=true
            port: https
            scheme: HTTPS
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          requests:
            cpu: 250m
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 900
          httpGet:
            path: /v1/sys/live
            port: https
            scheme: HTTPS
          periodSeconds: 1
          timeoutSeconds: 5
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /var/lib/conclave
          name: data
        - mountPath: /etc/conclave
          name: config
          readOnly: true
        - mountPath: /run/conclave/join
          name: join
          readOnly: true
        - mountPath: /run/conclave/unseal
          name: unseal
          readOnly: true
        - mountPath: /tmp
          name: tmp
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: conclave
      terminationGracePeriodSeconds: 35
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: conclave
            app.kubernetes.io/name: conclave
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: conclave-config
        name: config
      - name: join
        secret:
          defaultMode: 288
          optional: true
          secretName: conclave-join
      - name: unseal
        secret:
          defaultMode: 288
          optional: true
          secretName: conclave-unseal
      - emptyDir:
          medium: Memory
          sizeLimit: 16Mi
        name: tmp
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
