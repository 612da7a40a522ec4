# deploy/helm/generate writes this file from the Helm chart.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: portcullis
  labels:
    app.kubernetes.io/name: portcullis
spec:
  serviceName: portcullis-peers
  replicas: 3
  # The first pod is not ready until the others run.
  podManagementPolicy: Parallel
  minReadySeconds: 15
  selector:
    matchLabels:
      app.kubernetes.io/name: portcullis
  template:
    metadata:
      labels:
        app.kubernetes.io/name: portcullis
      annotations:
        portcullis/service: "portcullis"
        portcullis/peers: portcullis-peers
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      # A node drains, and then needs up to 8 seconds to stop.
      terminationGracePeriodSeconds: 25
      # A soft spread rule for machines would be ignored where they have no zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: portcullis
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: portcullis
      containers:
        - name: portcullis
          image: "portcullis:0.6.0"
          args: [serve]
          env:
            - { name: SERVICE, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['portcullis/service']" } } }
            - { name: PEERS, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['portcullis/peers']" } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: PORTCULLIS__CLUSTER__INITIAL_NODES__1, value: "$(SERVICE)-0.$(PEERS):7601" }
            - { name: PORTCULLIS__CLUSTER__INITIAL_NODES__2, value: "$(SERVICE)-1.$(PEERS):7601" }
            - { name: PORTCULLIS__CLUSTER__INITIAL_NODES__3, value: "$(SERVICE)-2.$(PEERS):7601" }
            - { name: PORTCULLIS__CLUSTER__SECRET_FILE, value: /run/secrets/portcullis/cluster }
            - { name: PORTCULLIS__NODE__DRAIN_MS, value: "10000" }
            - { name: PORTCULLIS__PEER__ADVERTISE, value: "{hostname}.$(PEERS):7601" }
            - { name: PORTCULLIS__HTTP__ADVERTISE, value: "$(SERVICE):7602" }
            - name: PORTCULLIS__HTTP__HOSTS
              value: '["{hostname}","$(SERVICE)","$(SERVICE).$(NAMESPACE)","$(SERVICE).$(NAMESPACE).svc","$(SERVICE).$(NAMESPACE).svc.cluster.local","{hostname}.$(PEERS)","{hostname}.$(PEERS).$(NAMESPACE)","{hostname}.$(PEERS).$(NAMESPACE).svc","{hostname}.$(PEERS).$(NAMESPACE).svc.cluster.local"]'
            - { name: PORTCULLIS__ADMIN__FIRST_KEY_FILE, value: /run/secrets/portcullis/admin }
            - { name: PORTCULLIS_API_KEY_FILE, value: /run/secrets/portcullis/admin }
            - { name: PORTCULLIS__API__ADVERTISE, value: "{hostname}.$(PEERS):7600" }
            # Passwords cross the pod network in plain text. Set up TLS unless that network is encrypted.
            - { name: PORTCULLIS__API__ALLOW_PLAIN_TEXT, value: "true" }
            - { name: PORTCULLIS__HTTP__ALLOW_PLAIN_TEXT, value: "true" }
            - { name: PORTCULLIS__ADAPTERS__ALLOW_PLAIN_TEXT, value: "true" }
          ports:
            - { name: grpc, containerPort: 7600 }
            - { name: peer, containerPort: 7601 }
            - { name: http, containerPort: 7602 }
            - { name: adapters, containerPort: 7603 }
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            timeoutSeconds: 5
          # A node drains only if it is asked for /readyz, so do not use `exec` here.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTP }
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 512Mi
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/portcullis }
            - { name: secrets, mountPath: /run/secrets/portcullis, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: secrets
          secret:
            secretName: "portcullis"
            defaultMode: 0440
            items:
              - { key: cluster, path: cluster }
              - { key: admin, path: admin }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
