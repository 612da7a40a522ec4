{{- $restore := .Values.restore }}
{{- if $restore.from }}
{{- $pod := printf "%s-%d" (include "portcullis.name" .) (int $restore.pod) }}
{{- $isOnClaim := hasSuffix ".snap" $restore.from }}
{{- $keySecret := $restore.rootKeySecret | default .Values.rootKey.secret }}
{{- if not (or $restore.checkOnly (eq $restore.from "volume")) }}
---
# The StatefulSet finds this claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $pod }}
  labels: {{- include "portcullis.selector" . | nindent 4 }}
spec: {{- include "portcullis.claimSpec" . | nindent 2 }}
{{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "portcullis.name" . }}-restore
  labels: {{- include "portcullis.selectorOf" (list . "portcullis-restore") | nindent 4 }}
  annotations: {{- include "portcullis.nodeAnnotations" . | nindent 4 }}
spec:
  {{- include "portcullis.podSettings" . | nindent 2 }}
  # The restored node gets its address from the host name.
  hostname: {{ $pod }}
  restartPolicy: Never
  containers:
    - name: restore
      image: {{ include "portcullis.image" . }}
      {{- if eq $restore.from "stdin" }}
      stdin: true
      stdinOnce: true
      {{- end }}
      args:
        - restore
        {{- if $isOnClaim }}
        - /backup/{{ $restore.from }}
        {{- else if eq $restore.from "stdin" }}
        - "-"
        {{- else }}
        - /var/lib/portcullis
        {{- end }}
        - {{ $restore.checkOnly | ternary "--check" "--yes" }}
        {{- if $keySecret }}
        - --root-key=file:/run/secrets/restore/root-key
        {{- end }}
      env: {{- include "portcullis.nodeEnv" . | nindent 8 }}
      resources: {{- toYaml .Values.resources | nindent 8 }}
      securityContext: {{- include "portcullis.containerSecurity" . | nindent 8 }}
      volumeMounts:
        {{- include "portcullis.nodeMounts" . | nindent 8 }}
        {{- if not $restore.checkOnly }}
        - { name: data, mountPath: /var/lib/portcullis }
        {{- end }}
        {{- if $isOnClaim }}
        - { name: backup, mountPath: /backup, readOnly: true }
        {{- end }}
        {{- if $keySecret }}
        - { name: restore-key, mountPath: /run/secrets/restore, readOnly: true }
        {{- end }}
  volumes:
    {{- include "portcullis.nodeVolumes" . | nindent 4 }}
    {{- if not $restore.checkOnly }}
    - { name: data, persistentVolumeClaim: { claimName: data-{{ $pod }} } }
    {{- end }}
    {{- if $isOnClaim }}
    - { name: backup, persistentVolumeClaim: { claimName: {{ quote .Values.backup.claim }} } }
    {{- end }}
    {{- if $keySecret }}
    {{- include "portcullis.secretVolume" (list "restore-key" $keySecret "root-key") | nindent 4 }}
    {{- end }}
{{- end }}
