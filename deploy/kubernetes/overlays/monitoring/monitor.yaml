# deploy/helm/generate writes this file from the Helm chart.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: portcullis
  labels:
    app.kubernetes.io/name: portcullis
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: portcullis
  endpoints:
    - port: http
      interval: 15s
      # The rules expect this job.
      relabelings:
        - { action: replace, targetLabel: job, replacement: "portcullis" }
