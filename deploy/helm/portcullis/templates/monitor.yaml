{{- if .Values.monitoring.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "portcullis.name" . }}
  labels: {{- include "portcullis.labels" . | fromYaml | merge (dict) .Values.monitoring.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "portcullis.selector" . | nindent 6 }}
  endpoints:
    - port: http
      interval: {{ .Values.monitoring.interval }}
      # The rules expect this job.
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ include "portcullis.job" . | quote }} }
      {{- with include "portcullis.tlsSecret" . }}
      scheme: https
      tlsConfig:
        serverName: {{ include "portcullis.host" $ }}
        ca:
          secret: { name: {{ quote . }}, key: ca.crt }
      {{- end }}
{{- end }}
