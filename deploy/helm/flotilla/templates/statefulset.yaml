{{- if not .Values.restore.from -}}
{{- $name := .Release.Name -}}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tls.secretName) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: { app: {{ $name }} }
spec:
  serviceName: {{ $name }}
  # Run `flotilla node remove` before you lower this value. Applying this object undoes a `kubectl scale`.
  replicas: {{ .Values.replicas }}
  # An accidental scale-down must not delete replicas.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Retain, whenDeleted: Retain }
  # Nodes wait for each other, so all pods start in parallel. Updates replace one pod at a time and wait for
  # readiness.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  minReadySeconds: 10
  selector: { matchLabels: { app: {{ $name }} } }
  template:
    metadata:
      labels: { app: {{ $name }} }
      annotations:
        {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "7601" "prometheus.io/scheme" (lower $scheme) }}
        {{- merge (deepCopy .Values.podAnnotations) $scrape | toYaml | nindent 8 }}
    spec:
      # Time to finish requests in flight, transfer leadership and close the store.
      terminationGracePeriodSeconds: 40
      {{- include "flotilla.pod" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          # Two nodes on the same host would fail together.
          {{- if eq .Values.hostAntiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: {{ $name }} } }
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- if eq .Values.hostAntiAffinity "preferred" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: {{ $name }} } }
            {{- end }}
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector: { matchLabels: { app: {{ $name }} } }
      {{- if eq .Values.zones.spread "required" }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector: { matchLabels: { app: {{ $name }} } }
      {{- end }}
      containers:
        - name: node
          # The first pod is node 1. exec replaces the shell, so that the node receives SIGTERM. --init=all creates a
          # cluster only if all initial nodes are empty and no pod belongs to an existing cluster.
          command: ["/bin/sh", "-c"]
          args:
            - |
              export FLOTILLA_NODE_ID=$((${POD_NAME##*-} + 1))
              {{- with .Values.zones.racks }}
              export FLOTILLA_RACK="$(echo '{{ join "," . }}' | cut -d , -f "$FLOTILLA_NODE_ID")"
              {{- end }}
              exec /usr/bin/flotilla-server --config /etc/flotilla/node.toml{{ if .Values.initialize }} --init=all{{ end }}
          {{- include "flotilla.container" . | nindent 10 }}
          ports:
            - { name: client, containerPort: 7401 }
            - { name: peer, containerPort: 7501 }
            - { name: http, containerPort: 7601 }
            - { name: web, containerPort: 7801 }
            - { name: kafka, containerPort: 9092 }
          # Allows time to read a long log at startup.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: 150
          # Checks liveness, not readiness: a node that is waiting for other nodes must not be restarted.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "flotilla.claim" . | nindent 8 }}
{{- end }}
