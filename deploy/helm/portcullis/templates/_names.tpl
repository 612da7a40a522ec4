{{/* Names and labels. */}}

{{- define "portcullis.name" -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}
{{- else if contains "portcullis" .Release.Name }}{{ .Release.Name }}
{{- else }}{{ .Release.Name }}-portcullis
{{- end }}
{{- end }}

{{- define "portcullis.serviceAccount" -}}
{{- if .Values.serviceAccount.name }}{{ .Values.serviceAccount.name }}
{{- else if .Values.serviceAccount.create }}{{ include "portcullis.name" . }}
{{- end }}
{{- end }}

{{/* The Secret with the certificate. Empty: no TLS. */}}
{{- define "portcullis.tlsSecret" -}}
{{- if .Values.tls.certManager.issuer }}{{ include "portcullis.name" . }}-tls
{{- else }}{{ .Values.tls.secret }}
{{- end }}
{{- end }}

{{- define "portcullis.scheme" -}}
{{- if include "portcullis.tlsSecret" . }}https{{ else }}http{{ end }}
{{- end }}

{{/* The name of the Service that every certificate must have. */}}
{{- define "portcullis.host" -}}
{{ include "portcullis.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "portcullis.initialNodes" -}}
{{ .Values.initialNodes | default .Values.replicas | int }}
{{- end }}

{{- define "portcullis.job" -}}
{{ .Values.monitoring.job | default (include "portcullis.name" .) }}
{{- end }}

{{/* Takes the root and an application. Backups and restores have their own, so that the Service does not select them. */}}
{{- define "portcullis.selectorOf" -}}
{{- $root := first . -}}
app.kubernetes.io/name: {{ last . }}
{{- if $root.Values.releaseLabels }}
app.kubernetes.io/instance: {{ $root.Release.Name | quote }}
{{- end }}
{{- end }}

{{- define "portcullis.selector" -}}
{{ include "portcullis.selectorOf" (list . "portcullis") }}
{{- end }}

{{- define "portcullis.labels" -}}
{{ include "portcullis.selector" . }}
{{- if .Values.releaseLabels }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}
{{- end }}
