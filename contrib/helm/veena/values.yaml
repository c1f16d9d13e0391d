# The image from `make image`, where your nodes can pull it. Required.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Three servers tolerate one failure, and five tolerate two. Change this with `helm upgrade`, not `kubectl scale`.
replicas: 3

# Further options of veenad, such as ["--log-level=debug"].
args: []

# An upgrade first checks the configuration, and that its rollout keeps the quorum. To override that, give this
# a new value, such as the time. Only the upgrade that changes it skips the checks, and `users` and `load`.
skipChecks: ""

# Users to create, as in {name: broker, existingSecret: broker-login, key: password, grants: ["member:broker-*"]}.
# Each upgrade sets their grants again, but not their passwords.
users: []
# The lines of a dump, which each installation and upgrade loads: topics, schemas, settings and policies.
# For example, {kind: topic, name: orders, replicas: 3} or {kind: policy, name: placement, source: "..."}.
# A topic that has grown beyond its `partitions` stays as large.
load: []
# Whether `load` and `users` may lower a topic's replicas, min_in_sync or retention, grow a Redis topic, or lock out
# live members. Otherwise such an upgrade fails before it changes anything, and its job's log names the effect.
acceptDataLoss: false

storage:
  size: 10Gi
  # Empty selects the default class.
  className: ""

resources:
  requests: {cpu: 250m, memory: 256Mi}
# For the pods of hooks and backups.
jobResources: {}

service:
  type: ClusterIP
  annotations: {}
  # 0 lets Kubernetes choose.
  nodePort: 0
  loadBalancerSourceRanges: []

networkPolicy:
  # Admit only this release's pods to the Raft port.
  enabled: false
  # The peers of a NetworkPolicy that may use the API. Empty admits all.
  clients: []

# Replaces the prefix of every object's name. Do not change it after the installation.
fullnameOverride: ""
# For every object and pod.
commonLabels: {}
serviceAccountName: ""
# Empty selects user 10001, a read-only root and no capabilities. Any other value replaces that whole default.
podSecurityContext: {}
securityContext: {}

# For the servers' pods.
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []
# Keep it above veenad's --shutdown-timeout-s.
terminationGracePeriodSeconds: 30

# "required" never puts two servers on one node. "preferred" also works with fewer nodes than servers.
antiAffinity: preferred
# A podAntiAffinity here replaces that rule.
affinity: {}
# A constraint without a labelSelector selects the servers.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
clusterDomain: cluster.local

credentials:
  # A Secret with the keys `admin` (the password) and `secret` (at least 32 bytes). Empty generates one, once.
  # Required with `helm template` and Argo CD.
  existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Empty generates a CA and a certificate, once.
  # Required with `helm template` and Argo CD.
  existingSecret: ""
  # Change this number to renew the generated certificate.
  generation: 1
  days: 365
  # Further DNS names for the generated certificate.
  extraNames: []

backup:
  # A cron schedule, such as "0 * * * *". Empty takes no backups.
  schedule: ""
  # How many backups to keep.
  keep: 24
  # The volume claim for backups and restores. Empty creates one, which `helm uninstall` keeps.
  existingClaim: ""
  size: 10Gi
  className: ""

restore:
  # A file on the backup volume. If no server has data, the cluster starts from it. It never replaces existing data.
  file: ""

prometheus:
  # Create a PodMonitor and a PrometheusRule for the Prometheus Operator.
  enabled: false
  # The entry of `users` that Prometheus logs in as. It needs the grant `observe`.
  user: prometheus
  # Labels by which your Prometheus selects them.
  labels: {}
