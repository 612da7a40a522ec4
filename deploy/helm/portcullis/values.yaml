# The values of the chart, with their defaults. docs/install-kubernetes.md and docs/kubernetes.md explain their use.

image:
  # The image in your registry, such as registry.example.com/portcullis.
  repository: portcullis
  # A tag, or a digest that begins with sha256:. Empty: the version of the chart.
  tag: ""
  # Names of the Secrets for a private registry.
  pullSecrets: []

# The number of nodes. Use three or five. Before you change it, read "Add nodes" or "Remove nodes" in docs/kubernetes.md.
replicas: 3
# The number of pods that the nodes admit with the shared secret. 0: `replicas`. Raise it before you raise `replicas`.
initialNodes: 0

# The Secret with the files `cluster` and `admin`, which `portcullis secrets create DIR` writes.
secret: portcullis
# Whether every pod gets the first admin key from that Secret. A new cluster takes it as its first key, and commands in
# the pods use it. Turn it off when you have other admin keys.
mountAdminKey: true

rootKey:
  # A Secret with the root key in its file `root-key`. Empty: each node keeps the key on its volume.
  secret: ""
  # The Secret with the old key, until `portcullis cluster rotate-root-key` has run.
  previousSecret: ""

# TLS on the ports 7600, 7602 and 7603. Set either `secret` or `certManager.issuer`. Without them, passwords cross the
# pod network in plain text. The nodes always use TLS among themselves.
tls:
  # A Secret with `tls.crt`, `tls.key` and `ca.crt`. The certificate needs the names NAME.NAMESPACE.svc and
  # *.NAME-peers.NAMESPACE.svc, and those that your brokers use.
  secret: ""
  certManager:
    # The issuer of the certificate. It must provide `ca.crt`, as those of the types CA and Vault do.
    issuer: ""
    kind: Issuer
    group: cert-manager.io

# Further host names or IPv4 addresses of the cluster. Port 7602 serves them, and cert-manager's certificate has them.
hosts: []
# The DNS domain of Kubernetes.
clusterDomain: cluster.local

# Further keys of the node configuration, which deploy/portcullis.toml explains. For example:
#   config:
#     telemetry: { format: json }
# Pods with IPv6 need other `listen` addresses: see "IPv6" in docs/install-kubernetes.md.
config: {}
# How long a stopping node still answers logins, so that the Service can drop it first.
drainSeconds: 10

# The volume of each node. Kubernetes refuses to change these values after the installation.
storage:
  size: 10Gi
  # Empty: the default class.
  className: ""

resources:
  requests: { cpu: 250m, memory: 512Mi }
  limits: { memory: 1Gi }

# `preferred` keeps the pods apart where the scheduler can, and never leaves one pending. `required` leaves a pod
# pending if the emptiest machine or zone has no room. For zones, it needs topology.kubernetes.io/zone on the machines.
spread:
  machines: preferred
  zones: preferred
# These three also apply to the pods of a backup and a restore.
nodeSelector: {}
tolerations: []
priorityClassName: ""

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  # Whether only the nodes can reach port 7601. The network plugin must support network policies.
  enabled: true
  # The peers that can reach the other ports, as in `from` of a NetworkPolicy. Empty: all. For example:
  #   - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: brokers } }
  # Include Prometheus and the Ingress controller. The nodes and the backups are always allowed.
  clients: []

# An Ingress for port 7602: the dashboard and the JSON API, but also /metrics, which needs no key.
ingress:
  # Empty: no Ingress.
  host: ""
  className: ""
  # The Secret with the certificate for `host`. Empty: the default certificate of the controller.
  tlsSecret: ""
  # With `tls`, add the annotation that makes your controller use HTTPS to the pods, here or at `service`.
  annotations: {}

serviceAccount:
  # The pods never call Kubernetes, so the account has no rights, and its token is not mounted.
  create: true
  # Empty: the name of the StatefulSet, or without `create` the default account.
  name: ""
  annotations: {}

# A ServiceMonitor and a PrometheusRule. They need the Prometheus Operator.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects both objects.
  labels: {}
  interval: 15s
  # The name of the scrape job, which must differ between clusters. Empty: the name of the StatefulSet.
  job: ""

backup:
  # Names with schedules. Each gets a CronJob that replaces the file NAME.snap. Empty: no backups. For example:
  #   schedules: { daily: "10 2 * * *", weekly: "40 2 * * 0" }
  schedules: {}
  # The time zone of the schedules.
  timeZone: Etc/UTC
  # A Secret with an admin key in its file `api-key`.
  keySecret: ""
  # Your PersistentVolumeClaim for the files. Empty: the file exists only while `upload` runs.
  claim: ""
  # A container that runs after each backup, to copy it elsewhere. The variable BACKUP_FILE has the path. For example:
  #   upload:
  #     image: registry.example.com/rclone
  #     args: [copy, $(BACKUP_FILE), "remote:portcullis"]
  #     envFrom: [{ secretRef: { name: rclone } }]
  upload: {}

# The pod that restores a cluster. Set these only for `helm template`, as "Restore a backup" in docs/kubernetes.md does.
restore:
  # `stdin`, a file of `backup.claim` such as `daily.snap`, or `volume` for the data of a surviving pod.
  from: ""
  # Whether the pod only checks the file and its root key.
  checkOnly: false
  # The number of the pod that gets the data, or that has survived.
  pod: 0
  # A Secret with the backup's root key in its file `root-key`. Empty: `rootKey.secret`.
  rootKeySecret: ""

# Additions to the pods of the nodes, such as the secrets of backends.
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The user of all pods. On OpenShift, set the three IDs to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# The name of the StatefulSet and the Service. Empty: that of the release, with `-portcullis` unless it has that word.
fullnameOverride: ""
# Whether labels and selectors name the release. The manifests in deploy/kubernetes are generated without.
releaseLabels: true
