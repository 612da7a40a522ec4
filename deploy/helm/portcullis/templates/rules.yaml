{{- if .Values.monitoring.enabled -}}
{{- $alerts := .Files.Get "files/alerts.yaml" }}
{{- if not (contains "groups:" $alerts) }}
  {{- fail "files/alerts.yaml has no rules. Replace it with a copy of deploy/monitoring/alerts.yaml." }}
{{- end }}
{{- $job := include "portcullis.job" . | printf "job=%q" -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "portcullis.name" . }}
  labels: {{- include "portcullis.labels" . | fromYaml | merge (dict) .Values.monitoring.labels | toYaml | nindent 4 }}
spec: {{- $alerts | replace "job=\"portcullis\"" $job | trim | nindent 2 }}
{{- end }}
