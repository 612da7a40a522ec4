{{- $scheme := include "portcullis.scheme" . | upper -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "portcullis.name" . }}
  labels: {{- include "portcullis.labels" . | nindent 4 }}
  {{- if .Values.releaseLabels }}
  # The next upgrade compares its values with these.
  annotations:
    portcullis/replicas: {{ .Values.replicas | quote }}
    portcullis/initial-nodes: {{ include "portcullis.initialNodes" . | quote }}
  {{- end }}
spec:
  serviceName: {{ include "portcullis.name" . }}-peers
  replicas: {{ .Values.replicas }}
  # The first pod is not ready until the others run.
  podManagementPolicy: Parallel
  minReadySeconds: 15
  selector:
    matchLabels: {{- include "portcullis.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "portcullis.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        {{- include "portcullis.nodeAnnotations" . | nindent 8 }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "portcullis.podSettings" . | nindent 6 }}
      # A node drains, and then needs up to 8 seconds to stop.
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 15 }}
      # A soft spread rule for machines would be ignored where they have no zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "portcullis.selector" . | nindent 20 }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "portcullis.selector" . | nindent 14 }}
        {{- if eq .Values.spread.machines "required" }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "portcullis.selector" . | nindent 14 }}
        {{- end }}
      containers:
        - name: portcullis
          image: {{ include "portcullis.image" . }}
          args: [serve]
          env: {{- include "portcullis.nodeEnv" . | nindent 12 }}
          ports:
            - { name: grpc, containerPort: 7600 }
            - { name: peer, containerPort: 7601 }
            - { name: http, containerPort: 7602 }
            - { name: adapters, containerPort: 7603 }
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            timeoutSeconds: 5
          # A node drains only if it is asked for /readyz, so do not use `exec` here.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "portcullis.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/portcullis }
            {{- include "portcullis.nodeMounts" . | nindent 12 }}
      volumes: {{- include "portcullis.nodeVolumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: {{- include "portcullis.claimSpec" . | nindent 8 }}
