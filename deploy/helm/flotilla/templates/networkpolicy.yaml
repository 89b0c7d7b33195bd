{{- if .Values.networkPolicy.enabled -}}
{{- $name := .Release.Name -}}
# Only this namespace and those labelled flotilla/client=true may reach the client ports. Nodes trust each other's
# requests, so only they may reach the peer port. The network plugin must support NetworkPolicy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: { app: {{ $name }} }
spec:
  podSelector: { matchLabels: { app: {{ $name }} } }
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
        - podSelector: { matchLabels: { app: {{ $name }} } }
      ports:
        - { port: 7501 }
    {{- if .Values.listeners.external.domain }}
    # The load balancers filter by source address.
    - ports:
        - { port: 7401 }
        - { port: 29092 }
    {{- end }}
{{- end }}
