# Values that turn on all parts of the chart that Kubernetes knows without further operators.
image: { pullSecrets: [registry] }
rootKey: { secret: root-key, previousSecret: old-root-key }
tls: { secret: certificate }
hosts: [auth.example.com]
config:
  hash: { cache_entries: 2000000 }
  telemetry: { format: json }
priorityClassName: important
tolerations: [{ key: reserved, operator: Exists }]
service: { type: NodePort, annotations: { example.com/team: iot } }
networkPolicy:
  clients: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: brokers } } }]
ingress: { host: dashboard.example.com, className: public, tlsSecret: dashboard, annotations: { example.com/team: iot } }
serviceAccount: { annotations: { example.com/team: iot } }
backup:
  schedules: { daily: "10 2 * * *", weekly: "@weekly" }
  keySecret: backup-key
  claim: backups
  upload: { image: uploader, args: [$(BACKUP_FILE)], env: [{ name: BUCKET, value: backups }] }
podLabels: { team: iot }
podAnnotations: { example.com/team: iot }
extraEnv: [{ name: PORTCULLIS_SECRET_DB, valueFrom: { secretKeyRef: { name: database, key: password } } }]
extraVolumes: [{ name: backends, secret: { secretName: backends } }]
extraVolumeMounts: [{ name: backends, mountPath: /run/secrets/backends }]
