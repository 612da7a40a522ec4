{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "portcullis.name" . }}
  labels: {{- include "portcullis.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "portcullis.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7601 }]
      from:
        - podSelector:
            matchLabels: {{- include "portcullis.selector" . | nindent 14 }}
    - ports: [{ port: 7600 }, { port: 7602 }, { port: 7603 }]
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- range list "portcullis" "portcullis-backup" }}
        - podSelector:
            matchLabels: {{- include "portcullis.selectorOf" (list $ .) | nindent 14 }}
        {{- end }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
