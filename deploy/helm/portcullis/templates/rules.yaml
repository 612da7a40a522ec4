{{- if .Values.monitoring.enabled -}}
{{- $alerts := .Files.Get "files/alerts.yaml" }}
{{- $job := include "portcullis.job" . | printf "job=%q" -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "portcullis.name" . }}
  labels: {{- include "portcullis.labels" . | fromYaml | merge (dict) .Values.monitoring.labels | toYaml | nindent 4 }}
spec: {{- $alerts | replace "job=\"portcullis\"" $job | trim | nindent 2 }}
{{- end }}
