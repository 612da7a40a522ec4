# For brokers and operators: only nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: portcullis
spec:
  # Other nodes learn the rules of a login only after up to a second, so each broker must stay with one node.
  sessionAffinity: ClientIP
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
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - { name: peer, port: 7601, targetPort: peer }
