# Creates a new cluster on the volume of the pod petcd-0. Use this file once, before petcd.yaml:
#
#     kubectl create -f bootstrap.yaml
#     kubectl wait --for=condition=complete --timeout=5m job -l app.kubernetes.io/name=petcd-bootstrap
#     kubectl delete job -l app.kubernetes.io/name=petcd-bootstrap
#
# Keep this file out of automated deployments. The Job has a generated name, which `kubectl apply`
# rejects, so that applying this directory cannot bootstrap a second cluster.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-petcd-0 # The StatefulSet uses an existing claim with this name for its first pod.
  labels:
    app.kubernetes.io/name: petcd
spec: # Must equal the volume claim template in petcd.yaml.
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  generateName: petcd-bootstrap-
  labels:
    app.kubernetes.io/name: petcd-bootstrap
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 999
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: bootstrap
          image: petcd # Replace with the name under which you pushed the image.
          imagePullPolicy: Never # Remove this line if you pushed the image to a registry.
          args: [--bootstrap-only]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: ETCD_NAME
              value: petcd-0
            - name: ETCD_DATA_DIR
              value: /var/lib/etcd/data
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(ETCD_NAME).petcd-members.$(NAMESPACE).svc:2380
            # The Job fails if a cluster already responds at one of these URLs.
            - name: ETCD_JOIN
              value: "http://petcd-0.petcd-members.$(NAMESPACE).svc:2379,\
                http://petcd-1.petcd-members.$(NAMESPACE).svc:2379,\
                http://petcd-2.petcd-members.$(NAMESPACE).svc:2379"
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/etcd
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-petcd-0
