# A three-member petcd cluster: see docs/operating/kubernetes.md. Use bootstrap.yaml once first.
#
# No pod ever bootstraps a cluster. A pod without data waits until it can join the others.
apiVersion: v1
kind: Service
metadata:
  name: petcd # For clients. Routes to the ready members.
  labels:
    app.kubernetes.io/name: petcd
spec:
  selector:
    app.kubernetes.io/name: petcd
  ports:
    - name: client
      port: 2379
      targetPort: client
---
apiVersion: v1
kind: Service
metadata:
  name: petcd-members # Gives each pod a stable DNS name.
  labels:
    app.kubernetes.io/name: petcd
spec:
  clusterIP: None
  # A member becomes ready only after it has reached the others by these names.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: petcd
  ports:
    - name: client
      port: 2379
      targetPort: client
    - name: peer
      port: 2380
      targetPort: peer
    - name: metrics
      port: 2381
      targetPort: metrics
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: petcd
  labels:
    app.kubernetes.io/name: petcd
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: petcd
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: petcd
  labels:
    app.kubernetes.io/name: petcd
spec:
  replicas: 3
  serviceName: petcd-members
  # After an outage, no pod is ready until a majority runs, so the pods must not wait for each other.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: petcd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: petcd
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # A Service named etcd would add ETCD_* variables.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: petcd
      containers:
        - name: petcd
          image: petcd # Replace with the name under which you pushed the image.
          imagePullPolicy: Never # Remove this line if you pushed the image to a registry.
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: ETCD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ETCD_DATA_DIR
              value: /var/lib/etcd/data
            - name: ETCD_LISTEN_CLIENT_URLS
              value: http://0.0.0.0:2379
            - name: ETCD_LISTEN_PEER_URLS
              value: http://0.0.0.0:2380
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(ETCD_NAME).petcd-members.$(NAMESPACE).svc:2379
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(ETCD_NAME).petcd-members.$(NAMESPACE).svc:2380
            - name: ETCD_JOIN
              value: "http://petcd-0.petcd-members.$(NAMESPACE).svc:2379,\
                http://petcd-1.petcd-members.$(NAMESPACE).svc:2379,\
                http://petcd-2.petcd-members.$(NAMESPACE).svc:2379"
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          # /livez responds from the start. Before petcd 0.3.0, it needed a quorum first.
          startupProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 720
          # /livez needs no quorum, so an outage of the other members does not restart this member.
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
          resources: # No CPU limit, because throttling delays heartbeats.
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/etcd
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: # Must equal the claim in bootstrap.yaml.
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
