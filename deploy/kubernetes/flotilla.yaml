# A cluster of three nodes with TLS and authentication, for any namespace. Before the first start, create the Secret
# "flotilla" as in docs/operating/deploying.md#kubernetes, set the image, and set cluster_id to the output of `uuidgen`.
#
#     kubectl apply -f deploy/kubernetes/flotilla.yaml
#
# scripts/generate-manifest renders this file from deploy/helm/flotilla.
---
# Only this namespace and those labelled flotilla/client=true may reach the client ports. Nodes trust each other's
# requests, so only they may reach the peer port. The network plugin must support NetworkPolicy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: flotilla
  labels: { app: flotilla }
spec:
  podSelector: { matchLabels: { app: flotilla } }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
        - namespaceSelector: { matchLabels: { flotilla/client: "true" } }
      ports:
        - { port: 7401 }
        - { port: 7801 }
        - { port: 9092 }
    # Probes and metrics, for Prometheus in any namespace. This port changes nothing and serves no records.
    - ports:
        - { port: 7601 }
    - from:
        - podSelector: { matchLabels: { app: flotilla } }
      ports:
        - { port: 7501 }
---
# Keeps a majority of every shard running during voluntary disruptions. Do not raise it in a larger cluster: any two
# nodes can hold two of a partition's three replicas.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: flotilla
  labels: { app: flotilla }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: flotilla } }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: flotilla
  labels: { app: flotilla }
data:
  node.toml: |
    # node_id is derived from the pod's ordinal. Further settings are in the environment of the StatefulSet.
    node_id = 1
    # Unique to this cluster, from `uuidgen`. Never change it after the first start.
    cluster_id = "REPLACE-WITH-A-UUID"
    # The nodes that create the cluster. Do not list further pods. Each pod advertises the addresses in its environment.
    initial_nodes = [
      { node_id = 1, peer = "flotilla-0.flotilla:7501", client = "flotilla-0.flotilla:7401" },
      { node_id = 2, peer = "flotilla-1.flotilla:7501", client = "flotilla-1.flotilla:7401" },
      { node_id = 3, peer = "flotilla-2.flotilla:7501", client = "flotilla-2.flotilla:7401" },
    ]

    [listen]
    client = "0.0.0.0:7401"
    peer = "0.0.0.0:7501"
    http = "0.0.0.0:7601"

    [log]
    format = "json"
---
# Headless service: each node has a DNS name even before it is ready, because nodes need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: flotilla
  labels: { app: flotilla }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: flotilla }
  ports:
    - { name: client, port: 7401 }
    - { name: peer, port: 7501 }
    - { name: http, port: 7601 }
    - { name: web, port: 7801 }
    - { name: kafka, port: 9092 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: flotilla
  labels: { app: flotilla }
spec:
  serviceName: flotilla
  # Run `flotilla node remove` before you lower this value. Applying this object undoes a `kubectl scale`.
  replicas: 3
  # An accidental scale-down must not delete replicas.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Retain, whenDeleted: Retain }
  # Nodes wait for each other, so all pods start in parallel. Updates replace one pod at a time and wait for
  # readiness.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  minReadySeconds: 10
  selector: { matchLabels: { app: flotilla } }
  template:
    metadata:
      labels: { app: flotilla }
      annotations:
        prometheus.io/port: "7601"
        prometheus.io/scheme: https
        prometheus.io/scrape: "true"
    spec:
      # Time to finish requests in flight, transfer leadership and close the store.
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      # A Service such as flotilla-bootstrap would add FLOTILLA_* variables, which the node reads as settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7400
        runAsGroup: 7400
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      volumes:
        - name: config
          configMap: { name: flotilla }
        - name: auth
          secret: { secretName: "flotilla", defaultMode: 288 } # 0440
        - name: tls
          secret: { secretName: "flotilla", defaultMode: 288 } # 0440
      affinity:
        podAntiAffinity:
          # Two nodes on the same host would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: flotilla } }
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector: { matchLabels: { app: flotilla } }
      containers:
        - name: node
          # The first pod is node 1. exec replaces the shell, so that the node receives SIGTERM. --init=all creates a
          # cluster only if all initial nodes are empty and no pod belongs to an existing cluster.
          command: ["/bin/sh", "-c"]
          args:
            - |
              export FLOTILLA_NODE_ID=$((${POD_NAME##*-} + 1))
              exec /usr/bin/flotilla-server --config /etc/flotilla/node.toml --init=all
          image: "flotilla"
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # Kubernetes 1.35 and later copy this label from the host. Without it, each node counts as its own rack.
            - name: FLOTILLA_RACK
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - name: FLOTILLA_ADVERTISE__CLIENT
              value: "$(POD_NAME).flotilla.$(POD_NAMESPACE).svc:7401"
            - name: FLOTILLA_ADVERTISE__PEER
              value: "$(POD_NAME).flotilla.$(POD_NAMESPACE).svc:7501"
            - name: FLOTILLA_AUTH__ADMIN_TOKEN_FILE
              value: "/run/flotilla/auth/admin.token"
            - name: FLOTILLA_AUTH__MODE
              value: "required"
            - name: FLOTILLA_DATA_DIR
              value: "/var/lib/flotilla/data"
            - name: FLOTILLA_JOIN
              value: "flotilla.$(POD_NAMESPACE).svc:7501"
            - name: FLOTILLA_LISTEN__KAFKA
              value: "0.0.0.0:9092"
            - name: FLOTILLA_LISTEN__WEB
              value: "0.0.0.0:7801"
            - name: FLOTILLA_LISTEN__WEB_HOSTS
              value: "flotilla,flotilla.$(POD_NAMESPACE),flotilla.$(POD_NAMESPACE).svc,flotilla.$(POD_NAMESPACE).svc.cluster.local"
            - name: FLOTILLA_TLS__CA
              value: "/run/flotilla/tls/ca.crt"
            - name: FLOTILLA_TLS__CERTIFICATE
              value: "/run/flotilla/tls/tls.crt"
            - name: FLOTILLA_TLS__KEY
              value: "/run/flotilla/tls/tls.key"
            - name: FLOTILLA_TLS__REQUIRE
              value: "tls"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            limits:
              memory: 3Gi
            requests:
              cpu: "1"
              memory: 3Gi
          volumeMounts:
            - { name: config, mountPath: /etc/flotilla, readOnly: true }
            # The data directory is a subdirectory, so that the node owns it regardless of what else the file system contains.
            - { name: data, mountPath: /var/lib/flotilla }
            - { name: auth, mountPath: /run/flotilla/auth, readOnly: true }
            - { name: tls, mountPath: /run/flotilla/tls, readOnly: true }
          ports:
            - { name: client, containerPort: 7401 }
            - { name: peer, containerPort: 7501 }
            - { name: http, containerPort: 7601 }
            - { name: web, containerPort: 7801 }
            - { name: kafka, containerPort: 9092 }
          # Allows time to read a long log at startup.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 150
          # Checks liveness, not readiness: a node that is waiting for other nodes must not be restarted.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 2
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
