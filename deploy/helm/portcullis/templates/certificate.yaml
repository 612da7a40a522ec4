{{- if .Values.tls.certManager.issuer -}}
{{- $name := include "portcullis.name" . }}
{{- $host := include "portcullis.host" . }}
{{- $pods := printf "*.%s-peers.%s.svc" $name .Release.Namespace -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "portcullis.labels" . | nindent 4 }}
spec:
  secretName: {{ include "portcullis.tlsSecret" . }}
  {{- with .Values.tls.certManager }}
  issuerRef: { name: {{ quote .issuer }}, kind: {{ quote .kind }}, group: {{ quote .group }} }
  {{- end }}
  usages: [digital signature, key encipherment, server auth]
  dnsNames:
    - {{ $name }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $host }}
    - {{ $host }}.{{ .Values.clusterDomain }}
    - "{{ $pods }}"
    - "{{ $pods }}.{{ .Values.clusterDomain }}"
    {{- $addresses := list }}
    {{- range .Values.hosts }}
    {{- if regexMatch "^[0-9]+(\\.[0-9]+){3}$" . }}
    {{- $addresses = append $addresses . }}
    {{- else }}
    - {{ quote . }}
    {{- end }}
    {{- end }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
{{- end }}
