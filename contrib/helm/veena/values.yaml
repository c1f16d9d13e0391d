# The image from `make image`, where your nodes can pull it. Required.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Three servers tolerate one failure, and five tolerate two. Change this with `helm upgrade`, not `kubectl scale`.
replicas: 3

# Further options of veenad, such as ["--log-level=debug"].
args: []

storage:
  size: 10Gi
  # Empty selects the default class.
  className: ""

resources:
  requests: {cpu: 250m, memory: 256Mi}

# "required" never puts two servers on one node. "preferred" also works with fewer nodes than servers.
antiAffinity: preferred
nodeSelector: {}
tolerations: []
priorityClassName: ""
clusterDomain: cluster.local

credentials:
  # A Secret with the keys `admin` (the password) and `secret` (at least 32 bytes). Empty generates one, once.
  existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Empty generates a CA and a certificate, once.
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
  # A file on the backup volume. `helm install` then starts the cluster from it; an upgrade cannot change it.
  file: ""

prometheus:
  # Create a PodMonitor and a PrometheusRule for the Prometheus Operator.
  enabled: false
  # Labels by which your Prometheus selects them.
  labels: {}
