{{/* The configuration of a node. A restore needs the same. */}}

{{/* The variables get these names from annotations, so that kustomize can add a prefix to them. */}}
{{- define "portcullis.nodeAnnotations" -}}
portcullis/service: {{ include "portcullis.name" . | quote }}
portcullis/peers: {{ include "portcullis.name" . }}-peers
{{- end }}

{{- define "portcullis.httpHosts" -}}
{{- $hosts := list "{hostname}" }}
{{- range $name := list "$(SERVICE)" "{hostname}.$(PEERS)" }}
  {{- range list "" ".$(NAMESPACE)" ".$(NAMESPACE).svc" (print ".$(NAMESPACE).svc." $.Values.clusterDomain) }}
    {{- $hosts = append $hosts (print $name .) }}
  {{- end }}
{{- end }}
{{- concat $hosts .Values.hosts (list .Values.ingress.host) | compact | toJson }}
{{- end }}

{{- define "portcullis.chartEnv" -}}
- { name: SERVICE, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['portcullis/service']" } } }
- { name: PEERS, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['portcullis/peers']" } } }
- { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
{{- range include "portcullis.initialNodes" . | int | until }}
- { name: PORTCULLIS__CLUSTER__INITIAL_NODES__{{ add1 . }}, value: "$(SERVICE)-{{ . }}.$(PEERS):7601" }
{{- end }}
- { name: PORTCULLIS__CLUSTER__SECRET_FILE, value: /run/secrets/portcullis/cluster }
- { name: PORTCULLIS__NODE__DRAIN_MS, value: "{{ mul .Values.drainSeconds 1000 }}" }
- { name: PORTCULLIS__PEER__ADVERTISE, value: "{hostname}.$(PEERS):7601" }
- { name: PORTCULLIS__HTTP__ADVERTISE, value: "$(SERVICE):7602" }
- name: PORTCULLIS__HTTP__HOSTS
  value: {{ include "portcullis.httpHosts" . | squote }}
{{- if and .Values.ingress.host (not (dig "http" "max_connections_per_address" 0 .Values.config)) }}
# All browsers come from the address of the Ingress controller.
- { name: PORTCULLIS__HTTP__MAX_CONNECTIONS_PER_ADDRESS, value: "512" }
{{- end }}
{{- if .Values.mountAdminKey }}
- { name: PORTCULLIS__ADMIN__FIRST_KEY_FILE, value: /run/secrets/portcullis/admin }
- { name: PORTCULLIS_API_KEY_FILE, value: /run/secrets/portcullis/admin }
{{- end }}
{{- if .Values.rootKey.secret }}
- { name: PORTCULLIS__SECRETS__ROOT_KEY, value: "file:/run/secrets/root-key/root-key" }
{{- end }}
{{- if .Values.rootKey.previousSecret }}
- { name: PORTCULLIS__SECRETS__PREVIOUS_ROOT_KEY, value: "file:/run/secrets/previous-root-key/root-key" }
{{- end }}
{{- if include "portcullis.tlsSecret" . }}
{{- range list "API" "HTTP" "ADAPTERS" }}
- { name: PORTCULLIS__{{ . }}__TLS__CERT, value: /run/secrets/tls/tls.crt }
- { name: PORTCULLIS__{{ . }}__TLS__KEY, value: /run/secrets/tls/tls.key }
{{- end }}
# Clients refuse a wildcard before a single label, so these names are longer than that of the peer port.
- { name: PORTCULLIS__API__ADVERTISE, value: "{hostname}.$(PEERS).$(NAMESPACE).svc:7600" }
- { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: PORTCULLIS_ENDPOINT, value: "https://$(POD).$(PEERS).$(NAMESPACE).svc:7600" }
- { name: PORTCULLIS_CA_FILE, value: /run/secrets/ca/ca.crt }
{{- else }}
- { name: PORTCULLIS__API__ADVERTISE, value: "{hostname}.$(PEERS):7600" }
# Passwords cross the pod network in plain text. Set up TLS unless that network is encrypted.
{{- range list "API" "HTTP" "ADAPTERS" }}
- { name: PORTCULLIS__{{ . }}__ALLOW_PLAIN_TEXT, value: "true" }
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a prefix and a section of `config`. The node reads a string as it is, and other values as TOML. */}}
{{- define "portcullis.configEnv" -}}
{{- $prefix := first . }}
{{- range $key, $value := last . }}
  {{- $name := print $prefix "__" (upper $key) }}
  {{- if kindIs "map" $value }}
    {{- include "portcullis.configEnv" (list $name $value) }}
  {{- else if not (kindIs "invalid" $value) }}
- { name: {{ quote $name }}, value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }} }
  {{- end }}
{{- end }}
{{- end }}

{{- define "portcullis.nodeEnv" -}}
{{ include "portcullis.chartEnv" . }}
{{- include "portcullis.configEnv" (list "PORTCULLIS" .Values.config) }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "portcullis.nodeMounts" -}}
- { name: secrets, mountPath: /run/secrets/portcullis, readOnly: true }
- { name: tmp, mountPath: /tmp }
{{- if .Values.rootKey.secret }}
- { name: root-key, mountPath: /run/secrets/root-key, readOnly: true }
{{- end }}
{{- if .Values.rootKey.previousSecret }}
- { name: previous-root-key, mountPath: /run/secrets/previous-root-key, readOnly: true }
{{- end }}
{{- if include "portcullis.tlsSecret" . }}
- { name: tls, mountPath: /run/secrets/tls, readOnly: true }
- { name: ca, mountPath: /run/secrets/ca, readOnly: true }
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "portcullis.nodeVolumes" -}}
{{- $secrets := list "secrets" .Values.secret "cluster" }}
{{- if .Values.mountAdminKey }}{{ $secrets = append $secrets "admin" }}{{ end }}
{{- include "portcullis.secretVolume" $secrets }}
- { name: tmp, emptyDir: {} }
{{- with .Values.rootKey.secret }}
{{ include "portcullis.secretVolume" (list "root-key" . "root-key") }}
{{- end }}
{{- with .Values.rootKey.previousSecret }}
{{ include "portcullis.secretVolume" (list "previous-root-key" . "root-key") }}
{{- end }}
{{- with include "portcullis.tlsSecret" . }}
{{ include "portcullis.secretVolume" (list "tls" . "tls.crt" "tls.key") }}
{{ include "portcullis.secretVolume" (list "ca" . "ca.crt") }}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}
