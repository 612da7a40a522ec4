apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: portcullis
spec:
  serviceName: portcullis-peers
  replicas: 3
  # The first pod is not ready until the others run.
  podManagementPolicy: Parallel
  minReadySeconds: 15
  template:
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app.kubernetes.io/name: portcullis }
      containers:
        - name: portcullis
          image: portcullis
          args: [serve]
          env:
            - { name: PORTCULLIS__CLUSTER__INITIAL_NODES__1, value: "portcullis-0.portcullis-peers:7601" }
            - { name: PORTCULLIS__CLUSTER__INITIAL_NODES__2, value: "portcullis-1.portcullis-peers:7601" }
            - { name: PORTCULLIS__CLUSTER__INITIAL_NODES__3, value: "portcullis-2.portcullis-peers:7601" }
            - { name: PORTCULLIS__PEER__ADVERTISE, value: "{hostname}.portcullis-peers:7601" }
            - { name: PORTCULLIS__API__ADVERTISE, value: "{hostname}.portcullis-peers:7600" }
            - { name: PORTCULLIS__HTTP__ADVERTISE, value: "portcullis:7602" }
            - { name: PORTCULLIS__CLUSTER__SECRET_FILE, value: "/run/secrets/portcullis/cluster" }
            - { name: PORTCULLIS__ADMIN__FIRST_KEY_FILE, value: "/run/secrets/portcullis/admin" }
            - { name: PORTCULLIS_API_KEY_FILE, value: "/run/secrets/portcullis/admin" }
            # Passwords cross the pod network in plain text. Set up TLS unless that network is encrypted.
            - { name: PORTCULLIS__API__ALLOW_PLAIN_TEXT, value: "true" }
            - { name: PORTCULLIS__HTTP__ALLOW_PLAIN_TEXT, value: "true" }
            - { name: PORTCULLIS__ADAPTERS__ALLOW_PLAIN_TEXT, value: "true" }
          ports:
            - { name: grpc, containerPort: 7600 }
            - { name: peer, containerPort: 7601 }
            - { name: http, containerPort: 7602 }
            - { name: adapters, containerPort: 7603 }
          # With `http.tls`, use `exec` with `portcullis health --live` and `portcullis health` instead.
          startupProbe: { httpGet: { path: /healthz, port: http }, periodSeconds: 2, failureThreshold: 150 }
          livenessProbe: { httpGet: { path: /healthz, port: http }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /readyz, port: http }, periodSeconds: 2, timeoutSeconds: 2 }
          resources:
            requests: { cpu: 250m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/portcullis }
            - { name: secrets, mountPath: /run/secrets/portcullis, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: secrets, secret: { secretName: portcullis, defaultMode: 0440 } }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
