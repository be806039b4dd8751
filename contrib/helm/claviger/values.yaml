# doc/administration/kubernetes.md explains these values and the tasks that use
# them.

# Replace the chart's name, or the whole beginning of the objects' names (NAME below).
# Never change them later: the release would start a new, empty cluster.
nameOverride: ""
fullnameOverride: ""

# For all objects except the members' volume claims.  The labels are also put on all pods.
commonLabels: {}
commonAnnotations: {}

image:
  # Required.  Build the image with contrib/container/Containerfile.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  # For example sha256:...; it replaces the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of members.  To change it later, add or remove the member first.
replicas: 3

# Settings of the server (doc/reference/settings.md), with underscores.  They override those of the chart.
settings:
  # With the memory below, an application with up to 70 connections stays within its share when
  # the store is full.  For 200 connections, use 2Gi of memory or a quota of 128MiB.
  quota_backend_bytes: 512MiB
  # Use "0" if a client compacts, as kube-apiserver does.
  auto_compaction_retention: 8h
  # Reads of keys are not audited, unless you append prefixes such as reads=/pay/,/hr/.
  modules: auth_delay; audit_log stdout=on chain=on only=logins,denied,auth,writes,snapshots

# HBA rules (doc/access/hba.md).  The chart's jobs log in as root and as backup with certificates.
hba: |
  hostssl  all  all  password  clientcert=sufficient
# Rules that precede the one of serviceAccountLogin, and so can also reject service accounts.
hbaFirst: ""
# Identity maps for the option map= of these rules (claviger_ident.conf).
ident: ""

# Further files for /etc/claviger/config, by name, such as the CA certificate of a token issuer.
files: {}

# Users and roles, as "clavsql apply" takes them
# (doc/access/teams.md).  Each install and upgrade applies them.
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
  # Encrypt data and snapshots with the key master.key of this secret (doc/administration/encryption.md).
  existingSecret: ""
  # The secret also contains recovery.pub.
  hasRecoveryKey: true

# Let pods log in with the tokens of their service accounts.
serviceAccountLogin:
  enabled: false
  # Only tokens for this audience are accepted.  Give each Claviger cluster its own, because
  # a server could present the tokens that it receives to another one.  It is for the pods
  # of this Kubernetes cluster alone: a rule in "hba" or "hbaFirst" for another cluster
  # needs a different audience, or either cluster could take over the other's pods.
  # The default is the name of the service, NAME.NAMESPACE.svc.
  audience: ""
  # A map in "ident" that turns service accounts into users and roles.
  map: ""

backup:
  # Save snapshots to this PersistentVolumeClaim.
  existingClaim: ""
  schedule: "17 3 * * *"
  keep: 7
  # A shell command that copies the snapshot "$1" to another place.  Without existingClaim,
  # that is the only copy.  Both commands are run with "bash -e -o pipefail".
  uploadCommand: ""
  # A shell command that fetches the snapshot named "$1" into the file "$2".  If it is set,
  # a restore uses it instead of existingClaim.
  downloadCommand: ""
  # For the two commands, such as their credentials.  The service account must exist, and
  # replaces that of the members in the jobs of a restore.
  serviceAccountName: ""
  extraEnvVars: []
  extraEnvVarsCM: ""
  extraEnvVarsSecret: ""
  extraVolumes: []
  extraVolumeMounts: []

restore:
  # The name of a file that the backup has saved.  While this is set, the members are stopped.
  snapshot: ""
  # The confirmation: a number above that of every earlier restore, such as the output of "date +%s".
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
  # With false, the other ports accept only the chart's pods, pods in this namespace with the
  # label NAME-client=true, and pods that match the next two values.  This includes Prometheus.
  allowExternal: true
  # Without ingressNSMatchLabels, only pods in this namespace match.
  ingressNSMatchLabels: {}
  ingressNSPodMatchLabels: {}
  # With false, the pods can reach only the members and port 53.  The jobs, and the members
  # if serviceAccountLogin is enabled, can also reach ports 443 and 6443, for the API server.
  # With true, the chart has no egress rules, so a namespace that denies egress needs false.
  allowExternalEgress: true
  # Further rules.  extraEgress applies if allowExternalEgress is false, and also to the jobs.
  extraIngress: []
  extraEgress: []

service:
  # LoadBalancer and NodePort publish only the client port, not the console.
  type: ClusterIP
  # With the type LoadBalancer or NodePort, Local preserves the addresses of clients.
  externalTrafficPolicy: ""
  # The networks of load balancers that send a PROXY header, such as [192.0.2.5/32].
  # Any host in them can claim to have any address.
  proxyProtocolFrom: []
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  nodePorts: {client: ""}
  labels: {}
  annotations: {}

# The members' service account.  The default name is NAME.  If a member needs this identity in
# order to start, for example to mount its keys, create the account yourself and set create to false.
# Only then do the jobs that check and restore the members use it too.
serviceAccount:
  create: true
  name: ""
  annotations: {}

clusterDomain: cluster.local

persistence:
  # At least four times the quota, plus 256 MiB
  # (doc/administration/capacity.md).
  size: 8Gi
  storageClass: ""

# The server divides its memory limit between data and connections (doc/administration/capacity.md).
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
# A podAntiAffinity here replaces antiAffinity.  The jobs get only the nodeAffinity.
affinity: {}

# For the members and the jobs.
nodeSelector: {}
tolerations: []
priorityClassName: ""
runtimeClassName: ""
schedulerName: ""
podAnnotations: {}
podLabels: {}
# These take precedence for the jobs, for example to keep a service mesh's sidecar out of them.
jobPodAnnotations: {}
jobPodLabels: {}

# On OpenShift, set the three numbers to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# Additions to the chart's, which drops all capabilities and makes the root file system read-only.
containerSecurityContext: {}

# For the members and the jobs that check and restore them, such as a secret that a module reads.
extraVolumes: []
extraVolumeMounts: []
extraEnvVars: []
# The names of a ConfigMap and a secret, whose keys become variables.
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
initContainers: []
# Only for the members, because a job would never finish.  An init container with
# restartPolicy Always is a sidecar that the two jobs get too.
sidecars: []
