{{- $name := .Release.Name -}}
{{- $prometheus := .Values.monitoring.prometheus -}}
{{- $labels := merge (dict "app" $name) $prometheus.labels -}}
{{- if $prometheus.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  selector: { matchLabels: { app: {{ $name }} } }
  podMetricsEndpoints:
    - port: http
      {{- with .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc
        ca: { secret: { name: {{ quote . }}, key: ca.crt } }
      {{- end }}
      # The alert rules and dashboards expect this job name, and the ID of each node in the label `node`.
      relabelings:
        - { targetLabel: job, replacement: flotilla }
        - { targetLabel: node, sourceLabels: [__meta_kubernetes_pod_name] }
        {{- range until (int .Values.replicas) }}
        - { targetLabel: node, sourceLabels: [node], regex: {{ $name }}-{{ . }}, replacement: "{{ add1 . }}" }
        {{- end }}
{{- end }}
{{- with $prometheus.rules }}
{{- $rules := fromYaml . }}
{{- if not $rules.groups }}
  {{- fail "monitoring.prometheus.rules has no rule groups; pass deploy/prometheus/alerts.yml with --set-file" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- with .Values.monitoring.dashboards }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboards
  labels: { app: {{ $name }}, grafana_dashboard: "1" }
data:
  {{- range $dashboard, $content := . }}
  {{ $name }}-{{ $dashboard }}.json: {{ toJson $content }}
  {{- end }}
{{- end }}
