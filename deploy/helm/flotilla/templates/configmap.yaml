{{- include "flotilla.checks" . -}}
{{- include "flotilla.upgradeChecks" . -}}
{{- $name := .Release.Name -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: { app: {{ $name }} }
data:
  node.toml: |
    # node_id is derived from the pod's ordinal. Further settings are in the environment of the StatefulSet.
    node_id = 1
    # Unique to this cluster, from `uuidgen`. Never change it after the first start.
    cluster_id = "{{ .Values.clusterId }}"
    {{- if .Values.initialize }}
    # The nodes that create the cluster. Do not list further pods. Each pod advertises the addresses in its environment.
    initial_nodes = [
      {{- range until 3 }}
      { node_id = {{ add1 . }}, peer = "{{ $name }}-{{ . }}.{{ $name }}:7501", client = "{{ $name }}-{{ . }}.{{ $name }}:7401" },
      {{- end }}
    ]
    {{- end }}

    [listen]
    client = "0.0.0.0:7401"
    peer = "0.0.0.0:7501"
    http = "0.0.0.0:7601"

    [log]
    format = "json"
