# doc/kubernetes.md explains these values and the tasks that use them.

image:
  # Required.  Build the image with contrib/container/Containerfile.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of members.  To change it later, add or remove the member first.
replicas: 3

# Settings of the server (doc/settings.md), with underscores.  They override those of the chart.
settings:
  # With the memory below, this leaves room for about 400 connections when the store is full.
  quota_backend_bytes: 512MiB
  # Use "0" if a client compacts, as kube-apiserver does.
  auto_compaction_retention: 8h
  modules: auth_delay; audit_log stdout=on chain=on only=logins,denied,auth,writes,snapshots

# HBA rules (doc/hba.md).  The chart's jobs log in as root and as backup with certificates.
hba: |
  hostssl  all  all  password  clientcert=sufficient
# Rules that precede the one of serviceAccountLogin, and so can also reject service accounts.
hbaFirst: ""

# Further files for /etc/claviger/config, by name, such as the map that ident_file names.
files: {}

# Users and roles, as "clavsql apply" takes them (doc/least-privilege.md).
# Each install and upgrade applies them.
permissions: ""

tls:
  # Who fills the secrets NAME-server, NAME-peer, NAME-root and NAME-backup:
  #   chart         a job at the installation; its certificates last ten years
  #   cert-manager  cert-manager, which renews them
  #   external      you do
  source: chart
  # More names and addresses for the certificate of the client port.
  extraHosts: []
  # With "chart": let this upgrade replace the secrets that you have deleted.
  issueMissing: false
  # With "cert-manager": the issuer for the client port and its clients, such as
  # {kind: Issuer, name: etcd}.  Any user of that issuer can become root.
  # The default is a new CA.
  issuerRef: {}

encryption:
  # Encrypt data and snapshots with the key master.key of this secret (doc/encryption.md).
  existingSecret: ""
  # The secret also contains recovery.pub.
  hasRecoveryKey: true

# Let pods log in with the tokens of their service accounts.
serviceAccountLogin:
  enabled: false
  # Only tokens for this audience are accepted.  Give each Claviger cluster its own, because
  # a server could present the tokens that it receives to another one.
  # The default is the name of the service, NAME.NAMESPACE.svc.
  audience: ""

backup:
  # Save snapshots to this PersistentVolumeClaim.
  existingClaim: ""
  schedule: "17 3 * * *"
  keep: 7

restore:
  # A file in the backup's volume.  While this is set, the members are stopped.
  snapshot: ""
  # The confirmation: the revision of the release that the restoring upgrade will create.
  revision: 0
  # Options of clav_restore.
  options: [--bump-revision=1000000000, --mark-compacted]

serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

networkPolicy:
  # Let only members reach the peer port.
  enabled: true

service:
  type: ClusterIP
  # With the type LoadBalancer or NodePort, Local preserves the addresses of clients.
  externalTrafficPolicy: ""
  annotations: {}

clusterDomain: cluster.local

persistence:
  # At least four times the quota, plus 256 MiB (doc/sizing.md).
  size: 8Gi
  storageClass: ""

# The server divides its memory limit between data and connections (doc/sizing.md).
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

# The jobs that verify or restore a snapshot need about as much memory as a member.
jobResources:
  requests: {cpu: 50m, memory: 64Mi}

# The pause between two restarts, in which DNS caches and clients find the new pod.
minReadySeconds: 30

# "preferred" spreads the members over the nodes where possible.  With "required", a member
# that finds no node of its own stays pending.
antiAffinity: preferred
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For the members and the jobs.
podAnnotations: {}
podLabels: {}

# On OpenShift, set the three numbers to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# For the members and the jobs that check and restore them, such as a secret that a module reads.
extraVolumes: []
extraVolumeMounts: []
