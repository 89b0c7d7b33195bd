{{/* Arguments: the root context, an API version, a kind and a name. Returns the live object as JSON, or {}. */}}
{{- define "flotilla.lookup" -}}
{{- lookup (index . 1) (index . 2) (index . 0).Release.Namespace (index . 3) | toJson -}}
{{- end -}}
