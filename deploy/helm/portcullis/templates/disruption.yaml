apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "portcullis.name" . }}
  labels: {{- include "portcullis.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Without a quorum no pod is ready, and the default would then block every drain of a machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "portcullis.selector" . | nindent 6 }}
