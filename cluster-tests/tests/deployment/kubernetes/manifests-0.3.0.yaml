# What `kubectl kustomize deploy/kubernetes` printed for release 0.3.0. Never change it.
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: portcullis
  name: portcullis
spec:
  ports:
  - name: grpc
    port: 7600
    targetPort: grpc
  - name: http
    port: 7602
    targetPort: http
  - name: adapters
    port: 7603
    targetPort: adapters
  selector:
    app.kubernetes.io/name: portcullis
  sessionAffinity: ClientIP
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: portcullis
  name: portcullis-peers
spec:
  clusterIP: None
  ports:
  - name: peer
    port: 7601
    targetPort: peer
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: portcullis
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/name: portcullis
  name: portcullis
spec:
  minReadySeconds: 15
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: portcullis
  serviceName: portcullis-peers
  template:
    metadata:
      labels:
        app.kubernetes.io/name: portcullis
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - serve
        env:
        - name: PORTCULLIS__CLUSTER__INITIAL_NODES__1
          value: portcullis-0.portcullis-peers:7601
        - name: PORTCULLIS__CLUSTER__INITIAL_NODES__2
          value: portcullis-1.portcullis-peers:7601
        - name: PORTCULLIS__CLUSTER__INITIAL_NODES__3
          value: portcullis-2.portcullis-peers:7601
        - name: PORTCULLIS__PEER__ADVERTISE
          value: '{hostname}.portcullis-peers:7601'
        - name: PORTCULLIS__API__ADVERTISE
          value: '{hostname}.portcullis-peers:7600'
        - name: PORTCULLIS__HTTP__ADVERTISE
          value: portcullis:7602
        - name: PORTCULLIS__CLUSTER__SECRET_FILE
          value: /run/secrets/portcullis/cluster
        - name: PORTCULLIS__ADMIN__FIRST_KEY_FILE
          value: /run/secrets/portcullis/admin
        - name: PORTCULLIS_API_KEY_FILE
          value: /run/secrets/portcullis/admin
        - name: PORTCULLIS__API__ALLOW_PLAIN_TEXT
          value: "true"
        - name: PORTCULLIS__HTTP__ALLOW_PLAIN_TEXT
          value: "true"
        - name: PORTCULLIS__ADAPTERS__ALLOW_PLAIN_TEXT
          value: "true"
        image: portcullis:0.3.0
        livenessProbe:
          httpGet:
            path: /healthz
            port: http
          timeoutSeconds: 5
        name: portcullis
        ports:
        - containerPort: 7600
          name: grpc
        - containerPort: 7601
          name: peer
        - containerPort: 7602
          name: http
        - containerPort: 7603
          name: adapters
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 250m
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 150
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 2
        volumeMounts:
        - mountPath: /var/lib/portcullis
          name: data
        - mountPath: /run/secrets/portcullis
          name: secrets
          readOnly: true
        - mountPath: /tmp
          name: tmp
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 15
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: portcullis
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - name: secrets
        secret:
          defaultMode: 288
          secretName: portcullis
      - emptyDir: {}
        name: tmp
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/name: portcullis
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: portcullis
  name: portcullis
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: portcullis
