{{/* The fields of a pod that the nodes and the restore have in common. */}}
{{- define "flotilla.pod" -}}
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
{{- range $field := list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{ toYaml (dict $field .) }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
volumes:
  - name: config
    configMap: { name: {{ .Release.Name }} }
  {{- range $volume, $secret := include "flotilla.secrets" . | fromJson }}
  {{- if $secret }}
  - name: {{ $volume }}
    secret: { secretName: {{ quote $secret }}, defaultMode: 288 } # 0440
  {{- end }}
  {{- end }}
  {{- with .Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{/* The same for the container. */}}
{{- define "flotilla.container" -}}
image: {{ list .Values.image.repository .Values.image.tag | compact | join ":" | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
env:
  {{- include "flotilla.environment" . | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
resources:
  {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - { name: config, mountPath: /etc/flotilla, readOnly: true }
  # The data directory is a subdirectory, so that the node owns it regardless of what else the file system contains.
  - { name: data, mountPath: /var/lib/flotilla }
  {{- range $volume, $secret := include "flotilla.secrets" . | fromJson }}
  {{- if $secret }}
  - { name: {{ $volume }}, mountPath: /run/flotilla/{{ $volume }}, readOnly: true }
  {{- end }}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{/* The name of the Secret in each directory of /run/flotilla, as JSON. */}}
{{- define "flotilla.secrets" -}}
{{- toJson (dict
  "tls" .Values.tls.secretName
  "auth" .Values.auth.adminTokenSecretName
  "archive" .Values.archive.credentialsSecretName
) -}}
{{- end -}}

{{/* The specification of a data volume. */}}
{{- define "flotilla.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: { storage: {{ .Values.storage.size }} }
{{- end -}}
