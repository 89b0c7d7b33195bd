{{/* Rejects changes that would break the running cluster. `helm template` finds no live objects, and skips them. */}}
{{- define "flotilla.upgradeChecks" -}}
{{- if not (or .Values.skipUpgradeChecks .Values.restore.from) -}}
{{- with include "flotilla.lookup" (list . "apps/v1" "StatefulSet" $.Release.Name) | fromJson -}}
  {{- $configMap := include "flotilla.lookup" (list $ "v1" "ConfigMap" $.Release.Name) | fromJson -}}
  {{- $change := dict
    "root" $
    "statefulSet" .
    "file" (dig "data" "node.toml" "" $configMap)
    "variables" (include "flotilla.variables" (include "flotilla.environment" $ | fromYamlArray) | fromJson)
  -}}
  {{- if include "flotilla.needsChecks" $change }}{{ include "flotilla.runChecks" $change }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Prints "true" if the upgrade changes a value that a check compares. A forbidden lookup is a template error, so any other
upgrade reads only the release's own objects, which Helm must be allowed to read anyway.
*/}}
{{- define "flotilla.needsChecks" -}}
{{- $pod := .statefulSet.spec.template.spec -}}
{{- $live := dict -}}
{{- $secret := "" -}}
{{- range $pod.containers }}{{ if eq .name "node" }}{{ $live = include "flotilla.variables" (.env | default list) | fromJson }}{{ end }}{{ end -}}
{{- range $pod.volumes }}{{ if eq .name "tls" }}{{ $secret = dig "secret" "secretName" "" . }}{{ end }}{{ end -}}
{{- $template := dict "ready" true "variables" $live -}}
{{- if or
  (lt (int .root.Values.replicas) (int .statefulSet.spec.replicas))
  (include "flotilla.checkClusterId" (set . "pods" (list $template)))
  (ne ($live.FLOTILLA_DATA_DIR | default "") .variables.FLOTILLA_DATA_DIR)
  (ne (include "flotilla.tlsMode" $live) (include "flotilla.tlsMode" .variables))
  (ne $secret (.root.Values.tls.secretName | default ""))
}}true{{ end -}}
{{- end -}}

{{- define "flotilla.runChecks" -}}
  {{- $name := .root.Release.Name -}}
  {{- $pods := list -}}
  {{- range until (int .statefulSet.spec.replicas) -}}
    {{- $pod := include "flotilla.lookup" (list $.root "v1" "Pod" (printf "%s-%d" $name .)) | fromJson -}}
    {{- $container := dict -}}
    {{- $status := dict -}}
    {{- range dig "status" "containerStatuses" list $pod }}{{ if eq .name "node" }}{{ $status = . }}{{ end }}{{ end -}}
    {{- range dig "spec" "containers" list $pod }}{{ if eq .name "node" }}{{ $container = . }}{{ end }}{{ end -}}
    {{- $pods = append $pods (dict
      "name" (printf "%s-%d" $name .)
      "ready" $status.ready
      "started" $status.started
      "variables" (include "flotilla.variables" ($container.env | default list) | fromJson)
      "volumes" (dig "spec" "volumes" list $pod)
    ) -}}
  {{- end -}}
  {{- $change := set . "pods" $pods -}}
  {{- range list "checkClusterId" "checkReplicas" "checkDataDirectory" "checkTlsMode" "checkCa" -}}
    {{- with include (printf "flotilla.%s" .) $change -}}
      {{- fail (printf "%s. If the change is safe, add --set skipUpgradeChecks=true to this upgrade" (splitList "\n" . | first)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{/* Converts the entries of `env` to a JSON object. */}}
{{- define "flotilla.variables" -}}
{{- $variables := dict -}}
{{- range . }}{{ $_ := set $variables .name (.value | default "") }}{{ end -}}
{{- toJson $variables -}}
{{- end -}}

{{/* Each check below prints a line for each problem that it finds. */}}

{{- define "flotilla.checkClusterId" -}}
{{- $wanted := .variables.FLOTILLA_CLUSTER_ID | default .root.Values.clusterId -}}
{{- $current := regexFind "(?m)^cluster_id *= *.[0-9a-fA-F-]{36}" .file | trunc -36 -}}
{{- range .pods }}{{ if .ready }}{{ $current = .variables.FLOTILLA_CLUSTER_ID | default $current }}{{ end }}{{ end -}}
{{- if and $current (ne (lower $current) (lower $wanted)) -}}
  {{- printf "clusterId is %s, but the volumes belong to cluster %s, so each pod would fail at its next restart; set clusterId=%s\n" $wanted $current $current -}}
{{- end -}}
{{- end -}}

{{/* A removed node keeps running, but is not ready. A pod whose claim was never bound has no data. */}}
{{- define "flotilla.checkReplicas" -}}
{{- $replicas := int .root.Values.replicas -}}
{{- $count := len .pods -}}
{{- if lt $replicas $count -}}
  {{- $remedy := printf "run `flotilla node remove %s` first, or set replicas=%d" (untilStep (int (add1 $replicas)) (int (add1 $count)) 1 | join " ") $count -}}
  {{- $isServing := true -}}
  {{- range slice .pods 0 $replicas }}{{ $isServing = and $isServing .ready }}{{ end -}}
  {{- range slice .pods $replicas -}}
    {{- $claim := include "flotilla.lookup" (list $.root "v1" "PersistentVolumeClaim" (printf "data-%s" .name)) | fromJson -}}
    {{- if .ready -}}
      {{- printf "replicas is %d, which would delete pod %s while its node is in service; %s\n" $replicas .name $remedy -}}
    {{- else if and (eq (dig "status" "phase" "" $claim) "Bound") (not (and .started $isServing)) -}}
      {{- printf "replicas is %d, but it is unknown whether the node of pod %s was removed, because that pod is not running or a remaining pod is not ready; %s\n" $replicas .name $remedy -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "flotilla.checkDataDirectory" -}}
{{- $wanted := .variables.FLOTILLA_DATA_DIR -}}
{{- range .pods -}}
  {{- $current := .variables.FLOTILLA_DATA_DIR -}}
  {{- if and .ready $current (ne $current $wanted) -}}
    {{- printf "data_dir is %s, but pod %s has its data in %s; set settings.data_dir=%s\n" $wanted .name $current $current -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Argument: variables. Prints "off", "none" if TLS is optional, or "required". */}}
{{- define "flotilla.tlsMode" -}}
{{- if not .FLOTILLA_TLS__CERTIFICATE }}off{{ else if eq (.FLOTILLA_TLS__REQUIRE | default "") "none" }}none{{ else }}required{{ end -}}
{{- end -}}

{{/* An installation from an edited manifest can have its TLS settings in node.toml instead. */}}
{{- define "flotilla.checkTlsMode" -}}
{{- $wanted := include "flotilla.tlsMode" .variables -}}
{{- range .pods -}}
  {{- $current := include "flotilla.tlsMode" .variables -}}
  {{- if and .ready (ne $current $wanted) (not (has "none" (list $current $wanted))) (not (regexMatch "(?m)^ *\\[?tls\\b" $.file)) -}}
    {{- printf "TLS would be %s, but is %s in pod %s, so old and new pods could not connect; first upgrade with tls.secretName and tls.require=none, and wait for the rollout\n" $wanted $current .name -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Arguments: the root context and the name of a Secret. Prints its CA certificates without whitespace, as JSON. */}}
{{- define "flotilla.cas" -}}
{{- $secret := include "flotilla.lookup" (list (index . 0) "v1" "Secret" (index . 1)) | fromJson -}}
{{- $text := regexReplaceAll "\\s" (dig "data" "ca.crt" "" $secret | b64dec) "" -}}
{{- regexFindAll "BEGINCERTIFICATE-+[^-]+" $text -1 | default list | toJson -}}
{{- end -}}

{{/* A Secret that does not exist yet is accepted, because the rollout waits for it. */}}
{{- define "flotilla.checkCa" -}}
{{- $wanted := .root.Values.tls.secretName -}}
{{- range $pod := .pods -}}
{{- range .volumes -}}
  {{- $current := dig "secret" "secretName" "" . -}}
  {{- if and $pod.ready (eq .name "tls") $wanted $current (ne $current $wanted) -}}
    {{- $old := include "flotilla.cas" (list $.root $current) | fromJsonArray -}}
    {{- $new := include "flotilla.cas" (list $.root $wanted) | fromJsonArray -}}
    {{- $isShared := or (not $old) (not $new) -}}
    {{- range $new }}{{ $isShared = or $isShared (has . $old) }}{{ end -}}
    {{- if not $isShared -}}
      {{- printf "tls.secretName is %s, which shares no CA with the Secret %s of pod %s, so old and new pods could not connect; first add both CAs to ca.crt of both Secrets\n" $wanted $current $pod.name -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
