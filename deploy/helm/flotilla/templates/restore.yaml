{{- if .Values.restore.from -}}
{{- $name := .Release.Name -}}
{{- if include "flotilla.lookup" (list . "apps/v1" "StatefulSet" $name) | fromJson -}}
  {{- fail (printf "restore.from would delete the StatefulSet %s; restore into a new release or namespace" $name) -}}
{{- end -}}
# The first pod of the StatefulSet takes over this volume.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  labels: { app: {{ $name }} }
  annotations: { helm.sh/resource-policy: keep }
spec:
  {{- include "flotilla.claim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels: { app: {{ $name }} }
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{- $claim := dict "name" "data" "persistentVolumeClaim" (dict "claimName" (printf "data-%s-0" $name)) }}
      {{- $values := set (deepCopy .Values) "extraVolumes" (append .Values.extraVolumes $claim) }}
      {{- include "flotilla.pod" (dict "Release" .Release "Values" $values) | nindent 6 }}
      containers:
        - name: restore
          command: [/usr/bin/flotilla-server, restore, --config, /etc/flotilla/node.toml]
          args: {{ concat (list "--from" .Values.restore.from) .Values.restore.arguments | toJson | replace "$" "$$" }}
          {{- /* The restored node advertises the addresses of the first pod. */}}
          {{- include "flotilla.container" . | replace "$(POD_NAME)" (printf "%s-0" $name) | nindent 10 }}
{{- end }}
