# See docs/operating/helm.md in the petcd repository.

# The number of members: 1, or 3 to 7. 0 stops all members and keeps their volumes.
replicaCount: 3
# The name of the StatefulSet and of the client Service. Default: RELEASE-petcd, or the release's
# name if that contains "petcd".
fullnameOverride: ""
clusterDomain: cluster.local

# The chart reads imageRegistry, imagePullSecrets, storageClass, defaultStorageClass and
# compatibility.openshift.adaptSecurityContext. Other global values belong to a parent chart.
global: {}

image:
  registry: "" # Replaces the registry in the repository. global.imageRegistry takes precedence.
  repository: petcd
  tag: "" # Default: the chart's appVersion.
  digest: "" # sha256:..., instead of the tag.
  pullPolicy: "" # Default: IfNotPresent, but Never for a repository without a slash.
  pullSecrets: [] # Names of Secrets.

# The Service for clients. It never exposes the peer port.
service:
  type: ClusterIP
  ports:
    client: 2379 # service.port is another name for this value.
  nodePorts:
    client: ""
  annotations: {}

# Default: auto, which keeps the history until its space is needed.
autoCompactionMode: "" # periodic or revision
autoCompactionRetention: "" # For example, 12h. 0 disables automatic compaction.

auth:
  enabled: true
  existingSecret: "" # A Secret with the root password. Default: a generated Secret.
  existingSecretKey: password

# Each certificate comes from a Secret with tls.crt, tls.key and ca.crt, or from a cert-manager
# issuer such as {name: my-ca, kind: Issuer}. With neither, the chart generates a certificate.
# Both ports may share an issuer, but existing Secrets must come from two CAs.
tls:
  peer:
    enabled: true # Cannot change after the installation.
    existingSecret: ""
    issuerRef: {}
  client:
    enabled: false
    existingSecret: ""
    issuerRef: {}
    requireCertificate: false # Mutual TLS: clients need a certificate from the CA in ca.crt.

# Each member's data volume. Kubernetes does not allow changing these values later.
persistence:
  size: "" # Default: 20Gi, but `helm upgrade` keeps the size of the existing StatefulSet.
  storageClass: "" # Default: the global class, or the cluster's default. "-": no class.

# Continuous backup to one ReadWriteMany volume that all members share.
backup:
  enabled: false
  existingClaim: "" # Default: a new claim, which `helm uninstall` keeps.
  size: 50Gi
  storageClass: ""
  # false or auto: 72 hours, but the oldest history is deleted if space is short. A period, such as
  # 7d, is always retained, so the backup pauses while its volume is full.
  retention: false
  keySecret: false # A Secret whose entry `key` is from `petcd backup keygen`. false: no encryption.

# While this is enabled, no member runs, and a Job restores the volume of pod 0.
restore:
  enabled: false
  existingClaim: "" # The volume to read. Default: the backup volume.
  directory: "" # The backup directory on that volume. Default: the StatefulSet's name.
  snapshot: "" # A file from `etcdctl snapshot save` on that volume, instead of the directory.
  extraArgs: [] # For example, ["--to-revision=1234"].

resources: # No CPU limit, because throttling delays heartbeats. A lower limit lowers these requests.
  requests:
    cpu: 500m
    memory: 1Gi

# The longest time for which the member of a deleted pod keeps running while the quorum needs it.
# Nothing can shorten this time after the deletion.
terminationGracePeriodSeconds: 90
minReadySeconds: 10
updateStrategy:
  type: RollingUpdate # With OnDelete, a pod gets new settings only when you delete it.

# Makes the API server reject an unsafe `kubectl scale`. Installing the policy needs Kubernetes 1.30
# and cluster-wide permissions.
admissionPolicy:
  enabled: false

# Objects for the Prometheus Operator.
metrics:
  podMonitor:
    enabled: false
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}

extraEnv: [] # Any server flag, for example [{name: ETCD_LOG_LEVEL, value: warn}].
extraVolumes: []
extraVolumeMounts: []
podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
priorityClassName: ""
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
affinity: {} # Default: prefer a different node for each member.
