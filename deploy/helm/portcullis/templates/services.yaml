# For brokers and operators: only nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portcullis.name" . }}
  labels: {{- include "portcullis.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- /* The default is left out, so that `kubectl apply` keeps a type that was set by hand. */}}
  {{- if ne .Values.service.type "ClusterIP" }}
  type: {{ .Values.service.type }}
  {{- end }}
  # Other nodes learn the rules of a login only after up to a second, so each broker must stay with one node.
  sessionAffinity: ClientIP
  selector: {{- include "portcullis.selector" . | nindent 4 }}
  ports:
    - { name: grpc, port: 7600, targetPort: grpc }
    - { name: http, port: 7602, targetPort: http }
    - { name: adapters, port: 7603, targetPort: adapters }
---
# Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portcullis.name" . }}-peers
  labels: {{- include "portcullis.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "portcullis.selector" . | nindent 4 }}
  ports:
    - { name: peer, port: 7601, targetPort: peer }
