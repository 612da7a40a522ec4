# deploy/helm/generate writes this file from the Helm chart.
# For brokers and operators: only nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: portcullis
  labels:
    app.kubernetes.io/name: portcullis
spec:
  # Other nodes learn the rules of a login only after up to a second, so each broker must stay with one node.
  sessionAffinity: ClientIP
  selector:
    app.kubernetes.io/name: portcullis
  ports:
    - { name: grpc, port: 7600, targetPort: grpc }
    - { name: http, port: 7602, targetPort: http }
    - { name: adapters, port: 7603, targetPort: adapters }
---
# Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: portcullis-peers
  labels:
    app.kubernetes.io/name: portcullis
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: portcullis
  ports:
    - { name: peer, port: 7601, targetPort: peer }
