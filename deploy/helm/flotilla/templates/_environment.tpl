{{/*
The entries of a node's `env`. Settings are variables instead of lines of node.toml for three reasons: they can refer to the
pod and its namespace, a change replaces the pods one at a time, and an older build that restarts during an upgrade does not
see settings that it would reject.
*/}}
{{- define "flotilla.environment" -}}
{{- $values := .Values -}}
{{- $name := .Release.Name -}}
{{- $service := printf "%s.$(POD_NAMESPACE).svc" $name -}}
{{- $variables := dict
  "JOIN" (printf "%s:7501" $service)
  "ADVERTISE__PEER" (printf "$(POD_NAME).%s:7501" $service)
  "ADVERTISE__CLIENT" (printf "$(POD_NAME).%s:7401" $service)
  "DATA_DIR" "/var/lib/flotilla/data"
-}}
{{- if $values.listeners.external.domain -}}
  {{- $_ := set $variables "LISTEN__KAFKA" "0.0.0.0:9092,external=0.0.0.0:29092" -}}
  {{- $_ := set $variables "KAFKA__ADVERTISE" (printf "external=$(POD_NAME).%s:29092" $values.listeners.external.domain) -}}
{{- else if $values.listeners.kafka.enabled -}}
  {{- $_ := set $variables "LISTEN__KAFKA" "0.0.0.0:9092" -}}
{{- end -}}
{{- if $values.listeners.web.enabled -}}
  {{- $hosts := list $name (printf "%s.$(POD_NAMESPACE)" $name) $service (printf "%s.cluster.local" $service) -}}
  {{- $_ := set $variables "LISTEN__WEB" "0.0.0.0:7801" -}}
  {{- $_ := set $variables "LISTEN__WEB_HOSTS" (concat $hosts $values.listeners.web.hosts | join ",") -}}
{{- end -}}

{{- $settings := dict -}}
{{- if $values.tls.secretName -}}
  {{- $_ := set $settings "tls" (dict
    "certificate" "/run/flotilla/tls/tls.crt"
    "key" "/run/flotilla/tls/tls.key"
    "ca" "/run/flotilla/tls/ca.crt"
    "require" $values.tls.require
  ) -}}
{{- end -}}
{{- if $values.archive.credentialsSecretName -}}
  {{- $_ := set $settings "archive.credentials_file" "/run/flotilla/archive/credentials" -}}
{{- else if or $values.archive.url $values.restore.from -}}
  {{- $_ := set $settings "archive.credentials" "instance" -}}
{{- end -}}
{{- range $key, $value := dict
  "listen.insecure" $values.insecure
  "auth.mode" (ternary "" $values.auth.mode (eq $values.auth.mode "off"))
  "auth.admin_token_file" (and $values.auth.adminTokenSecretName "/run/flotilla/auth/admin.token")
  "auth.openid.issuer" $values.auth.openid.issuer
  "auth.openid.audience" $values.auth.openid.audience
  "kafka.listeners.default.anonymous" (and $values.listeners.kafka.enabled $values.listeners.kafka.anonymous)
  "kafka.listeners.default.tls" (and $values.listeners.kafka.enabled $values.listeners.kafka.tls)
  "archive.url" $values.archive.url
  "archive.endpoint" $values.archive.endpoint
  "archive.region" $values.archive.region
  "telemetry.traces.endpoint" $values.monitoring.traces.endpoint
  "telemetry.traces.sample_ratio" $values.monitoring.traces.sampleRatio
  "telemetry.traces.jaeger_url" $values.monitoring.traces.jaegerUrl
-}}
  {{- if $value }}{{ $_ := set $settings $key $value }}{{ end -}}
{{- end -}}
{{- include "flotilla.addSettings" (list $variables "" $settings) -}}
{{- include "flotilla.addSettings" (list $variables "" $values.settings) -}}

- name: POD_NAME
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: POD_NAMESPACE
  valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
{{- if not (or $values.zones.racks (hasKey $variables "RACK")) }}
# Kubernetes 1.35 and later copy this label from the host. Without it, each node counts as its own rack.
- name: FLOTILLA_RACK
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
{{- end }}
{{- range $key, $value := $variables }}
- name: FLOTILLA_{{ $key }}
  value: {{ quote $value }}
{{- end }}
{{- with $values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Arguments: a map of variables, a prefix, and settings with nested or dotted keys. Adds the settings to the map. */}}
{{- define "flotilla.addSettings" -}}
{{- $variables := index . 0 -}}
{{- $prefix := index . 1 -}}
{{- range $key, $value := index . 2 -}}
  {{- if not (regexMatch "^[a-z0-9_.]+$" $key) -}}
    {{- fail (printf "settings has the key %q; use the names in deploy/config/node.toml, such as limits.connections" $key) -}}
  {{- end -}}
  {{- $variable := printf "%s%s" $prefix ($key | replace "." "__" | upper) -}}
  {{- if kindIs "map" $value -}}
    {{- include "flotilla.addSettings" (list $variables (printf "%s__" $variable) $value) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- /* JSON prints large numbers without an exponent. */ -}}
    {{- $text := toJson $value -}}
    {{- if kindIs "string" $value }}{{ $text = $value }}{{ end -}}
    {{- if kindIs "slice" $value }}{{ $text = join "," $value }}{{ end -}}
    {{- /* Kubernetes would expand $(NAME). */ -}}
    {{- $_ := set $variables $variable (replace "$" "$$" $text) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
