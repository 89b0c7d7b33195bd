{{- $name := .Release.Name -}}
{{- $external := .Values.listeners.external -}}
# Headless service: each node has a DNS name even before it is ready, because nodes need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: { app: {{ $name }} }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: {{ $name }} }
  ports:
    - { name: client, port: 7401 }
    - { name: peer, port: 7501 }
    - { name: http, port: 7601 }
    - { name: web, port: 7801 }
    - { name: kafka, port: 9092 }
{{- if $external.domain }}
{{- range until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $name . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  labels: { app: {{ $name }} }
  annotations:
    {{- $hostname := dict "external-dns.alpha.kubernetes.io/hostname" (printf "%s.%s" $pod $external.domain) }}
    {{- merge $hostname $external.annotations | toYaml | nindent 4 }}
spec:
  type: LoadBalancer
  # Preserves the address of the client, which connection limits and logs use.
  externalTrafficPolicy: Local
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: { statefulset.kubernetes.io/pod-name: {{ $pod }} }
  ports:
    - { name: client, port: 7401 }
    - { name: kafka, port: 29092 }
{{- end }}
{{- end }}
