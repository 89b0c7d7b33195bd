{{/* Rejects combinations of values that would be unsafe or would not start. */}}
{{- define "flotilla.checks" -}}
{{- $values := .Values -}}
{{- $secure := include "flotilla.secure" . -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" .Release.Name) -}}
  {{- fail (printf "the release name %q names a Service, so it must start with a letter and have at most 40 lowercase letters, digits and hyphens" .Release.Name) -}}
{{- end -}}
{{- if not $values.clusterId -}}
  {{- fail "clusterId is empty; set it to the output of uuidgen, or to the cluster_id of the existing cluster" -}}
{{- end -}}
{{- if not (or $secure $values.insecure) -}}
  {{- fail "the cluster would accept plaintext or anonymous clients; set tls.secretName and auth.mode=required, or set insecure=true" -}}
{{- end -}}
{{- with $values.listeners.kafka -}}
  {{- if and (or (has .anonymous (list "allow")) (has .tls (list "off" "optional"))) (not $values.insecure) -}}
    {{- fail "port 9092 would accept plaintext or give anonymous clients full access; change listeners.kafka, or set insecure=true" -}}
  {{- end -}}
{{- end -}}
{{- with $values.zones.racks -}}
  {{- if lt (len .) (int $values.replicas) -}}
    {{- fail (printf "zones.racks has %d zones, but replicas is %d; list the zone of each pod" (len .) (int $values.replicas)) -}}
  {{- end -}}
{{- end -}}
{{- with $values.listeners.external.domain -}}
  {{- if not $secure -}}
    {{- fail (printf "listeners.external.domain is %q, which requires tls.secretName, tls.require=tls and auth.mode=required" .) -}}
  {{- end -}}
  {{- if not $values.listeners.kafka.enabled -}}
    {{- fail (printf "listeners.external.domain is %q, which requires listeners.kafka.enabled=true" .) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if all clients need TLS and authentication. */}}
{{- define "flotilla.secure" -}}
{{- if and .Values.tls.secretName (eq .Values.tls.require "tls") (eq .Values.auth.mode "required") }}true{{ end -}}
{{- end -}}
