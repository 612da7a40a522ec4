{{- $tlsSecret := include "portcullis.tlsSecret" . }}
{{- $backup := .Values.backup }}
{{- range $name, $schedule := $backup.schedules }}
{{- $file := printf "/backup/%s.snap" $name }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "portcullis.name" $ }}-backup-{{ $name }}
  labels: {{- include "portcullis.labels" $ | nindent 4 }}
spec:
  schedule: {{ quote $schedule }}
  timeZone: {{ quote $backup.timeZone }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {{- include "portcullis.selectorOf" (list $ "portcullis-backup") | nindent 12 }}
        spec:
          {{- include "portcullis.podSettings" $ | nindent 10 }}
          restartPolicy: Never
          {{ if $backup.upload }}initContainers{{ else }}containers{{ end }}:
            - name: backup
              image: {{ include "portcullis.image" $ }}
              args:
                - cluster
                - backup
                - {{ $file }}
                - --endpoint={{ include "portcullis.scheme" $ }}://{{ include "portcullis.host" $ }}:7600
                - --api-key-file=/run/secrets/backup/api-key
                - --timeout=30m
                {{- if $tlsSecret }}
                - --ca=/run/secrets/ca/ca.crt
                {{- end }}
              resources:
                requests: { cpu: 50m, memory: 64Mi }
                limits: { memory: 256Mi }
              securityContext: {{- include "portcullis.containerSecurity" $ | nindent 16 }}
              volumeMounts:
                - { name: backup, mountPath: /backup }
                - { name: key, mountPath: /run/secrets/backup, readOnly: true }
                {{- if $tlsSecret }}
                - { name: ca, mountPath: /run/secrets/ca, readOnly: true }
                {{- end }}
          {{- with $backup.upload }}
          containers:
            - name: upload
              {{- omit . "name" "env" "securityContext" "volumeMounts" | toYaml | nindent 14 }}
              env:
                - { name: BACKUP_FILE, value: {{ $file }} }
                {{- with .env }}{{ toYaml . | nindent 16 }}{{ end }}
              securityContext:
                {{- with .securityContext }}{{ toYaml . | nindent 16 }}
                {{- else }}{{ include "portcullis.containerSecurity" $ | nindent 16 }}
                {{- end }}
              volumeMounts:
                - { name: backup, mountPath: /backup, readOnly: true }
                - { name: tmp, mountPath: /tmp }
                {{- with .volumeMounts }}{{ toYaml . | nindent 16 }}{{ end }}
          {{- end }}
          volumes:
            {{- with $backup.claim }}
            - { name: backup, persistentVolumeClaim: { claimName: {{ quote . }} } }
            {{- else }}
            - { name: backup, emptyDir: {} }
            {{- end }}
            - { name: tmp, emptyDir: {} }
            {{- include "portcullis.secretVolume" (list "key" $backup.keySecret "api-key") | nindent 12 }}
            {{- if $tlsSecret }}
            {{- include "portcullis.secretVolume" (list "ca" $tlsSecret "ca.crt") | nindent 12 }}
            {{- end }}
{{- end }}
