# Keeps a majority of every shard running during voluntary disruptions. Do not raise it in a larger cluster: any two
# nodes can hold two of a partition's three replicas.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: { app: {{ .Release.Name }} }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: {{ .Release.Name }} } }
