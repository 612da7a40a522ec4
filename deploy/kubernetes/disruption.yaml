# deploy/helm/generate writes this file from the Helm chart.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: portcullis
  labels:
    app.kubernetes.io/name: portcullis
spec:
  maxUnavailable: 1
  # Without a quorum no pod is ready, and the default would then block every drain of a machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: portcullis
