apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: portcullis
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: portcullis }
  endpoints:
    - { port: http, interval: 15s }
