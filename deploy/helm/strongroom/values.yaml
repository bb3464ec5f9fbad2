# docs/deployment/kubernetes.md explains these.

# For `condition: strongroom.enabled` in a parent chart.
enabled: true
# Choose names before the first install: with other names, the chart forms another cluster.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
# On everything that the templates have.
commonLabels: {}
commonAnnotations: {}
# Further manifests, as maps or texts. They are templates.
extraObjects: []

image:
  repository: strongroom
  # Empty: the chart's version.
  tag: ""
  # sha256:…; it wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 3, 5, 7 or 9.
replicas: 3
# The node id of a pod, by its ordinal, if that is not the ordinal plus one. A pod whose volume is lost needs a new id: {"1": 4}
nodeIds: {}
# Empty: a new one. Needed for a restore, and with cert-manager.
clusterId: ""
# Lets one upgrade restart nodes although too few others are ready.
acceptLossOfQuorum: false

# Names with their public keys of age. Each gets one share. Without holders you form the cluster by hand.
holders: {}
# How many of them unseal a node. Without it, a new cluster needs a majority; two holders must set it.
# threshold: 2
# Who can read the first administrator's token. Empty: the first of the holders.
tokenHolder: ""

unsealer:
  # Keeps a random key in the Secret NAME-unsealer, with which pods unseal themselves.
  generate: false
  # Or a Secret of your own, with the key `key`.
  existingSecret: ""
  # Further ones, as in a node's configuration. Their files come from node.extraVolumes.
  others: []

certificates:
  # Further names and IP addresses under which the Services are reached.
  hosts: []
  # Use cert-manager instead of the chart's jobs, with an Issuer whose CA lasts ten years.
  createIssuer: false
  # Or an issuer of your own; it wins over createIssuer: {name: …, kind: Issuer}
  # Its CA must always have more than a year left. Whoever else can use that CA can get the identity of a node.
  issuerRef: {}
  # With cert-manager: all CAs that nodes, fronts and jobs trust, as PEM. Empty: the one in their Secrets.
  trustedCas: ""

storage:
  size: 10Gi
  # Empty: the default class.
  className: ""
  labels: {}
  annotations: {}

# s3://BUCKET/PREFIX, or /backups with existingClaim. To run without backups, give your reason as
# apply.cluster.accepted_risks.backups instead.
backup:
  destination: ""
  every: 1d
  keep: 30
  # Both are on for a new schedule, so no key is created while the destination is down (docs/operations/backups.md). What is not set
  # stays as it is in the cluster.
  # continuous: true
  # holdNewMaterial: true
  # How far back any point in time can be restored, such as 2d.
  # keepLog: all
  # endpoint, region, allow_http
  store: {}
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, also for an archive in `apply`.
  credentialsSecret: ""
  # A Secret with the key ca.crt, if that store has a private CA.
  caSecret: ""
  # A volume that all pods can write (ReadWriteMany), mounted at /backups.
  existingClaim: ""

# After the loss of all volumes (docs/operations/disaster-recovery.md).
restore:
  # The pods wait for a restore: the chart forms no cluster, and applies nothing.
  enabled: false
  # The history id that the restore printed. Until it is here, backups and the audit log's archive and retention stay paused.
  resume: ""

# Retention. By default the nodes keep 4 GiB or a quarter of a volume, and older events are archived with the backups.
audit:
  maxAge: ""
  maxSize: ""

# Keys, policies, users and settings, as in a file for `strongroom apply`.
apply: {}

serviceAccounts:
  audience: strongroom
  # false: nodes get the keys of this Kubernetes from its issuer's URL, which must then be public.
  storeKeys: true
  # Roles that pods assume: {shop: {namespace: shop, serviceAccount: orders, policies: [orders]}}
  roles: {}

node:
  # Further TOML for the nodes, in tables other than node, listen and tls.
  config: {}
  # `required` needs as many machines as replicas.
  antiAffinity: required
  resources:
    requests: { cpu: 250m, memory: 512Mi }
  extraVolumes: []
  extraVolumeMounts: []
  extraEnv: []
  serviceAccountName: ""
  # A podAntiAffinity here replaces ours.
  affinity: {}
  topologySpreadConstraints: []
  # These three add to those for all pods.
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}

front:
  replicas: 2
  config: {}
  resources:
    requests: { cpu: 100m, memory: 128Mi }
  extraEnv: []
  affinity: {}
  topologySpreadConstraints: []
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}

jobs:
  # Empty: 10m and 32Mi, at most 256Mi.
  resources: {}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}

# For applications. It also takes labels, nodePort, externalTrafficPolicy, ipFamilyPolicy, loadBalancerClass, loadBalancerIP and loadBalancerSourceRanges.
service:
  type: ClusterIP
  annotations: {}

# The Service NAME-console, for those in networkPolicy.operators. `service` is as above.
console:
  enabled: false
  service: {}

# The listener, and the Service NAME-kmip, for those in networkPolicy.clients.
kmip:
  enabled: false
  service: {}
  # A Secret with tls.crt and tls.key, to present instead of the nodes' certificates.
  certificateSecret: ""

podDisruptionBudget:
  enabled: true

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
containerSecurityContext: {}
# On OpenShift, set the three ids to null.
podSecurityContext: { runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532 }

networkPolicy:
  enabled: true
  # Who may call the fronts, and who may read metrics: peers of a NetworkPolicy. Empty: everybody.
  clients: []
  monitoring: []
  # Who may call the nodes themselves, beside the pods of this release. Empty: nobody.
  operators: []

monitoring:
  # These two need the Prometheus operator.
  serviceMonitor: false
  rules: false
  labels: {}
  interval: 15s
  # The job of the nodes in Prometheus. Empty: NAMESPACE/NAME; without serviceMonitor, rules also see "strongroom".
  job: ""
  # Label matchers for the series of gateways and `audit watch`. Empty: this namespace, or none.
  externalMatchers: ""
  # Where your copy of docs/operations/runbook.md is.
  runbookUrl: docs/operations/runbook.md
  # A ConfigMap with the label grafana_dashboard.
  dashboards: false
