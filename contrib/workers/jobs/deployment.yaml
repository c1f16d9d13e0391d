# The job runner, in the namespace of a release of the chart that is named veena. It needs two secrets:
#
#   kubectl create secret generic jobs-token --from-file=token   # of a user with the grant work:jobs
#   kubectl create secret generic jobs-database --from-literal=PGHOST=... --from-literal=PGUSER=... \
#     --from-literal=PGPASSWORD=... --from-literal=PGDATABASE=...
#
# Each shard is one process with one connection, so PostgreSQL's max_connections must exceed the number of shards.
apiVersion: apps/v1
kind: Deployment
metadata: {name: jobs}
spec:
  replicas: 3
  # One new pod starts, and an old one stops only after the new one is ready. A bad release never gets further.
  strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30 # more than --handover-wait (one lease) and --grace together
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: jobs
          image: localhost/veena-example-jobs:latest
          imagePullPolicy: IfNotPresent
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          envFrom:
            - secretRef: {name: jobs-database}
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: SERVERS, value: "veena-servers.$(NAMESPACE).svc.cluster.local:7942"}
            - {name: VEENA_URL, value: "https://veena-0.$(SERVERS),https://veena-1.$(SERVERS),https://veena-2.$(SERVERS)"}
            - {name: VEENA_TOKEN_FILE, value: /etc/jobs/token}
            - {name: VEENA_CACERT, value: /etc/jobs/ca.crt}
          # --ready-after must exceed the time that a runner takes to start on a busy node, or to give up on its
          # database, which is 5 seconds. For a server, use --ready-port or --ready-check instead.
          args: [--topic=jobs, --grace=10s, --ready-after=10s, "--http=:7950", --, runner.py]
          # The pod is ready once it has a lease and its first shards run. The topic needs more shards than the
          # Deployment has replicas, or a new pod may get none, and be ready without having run its command.
          readinessProbe: {httpGet: {path: /readyz, port: 7950}, periodSeconds: 2}
          volumeMounts:
            - {name: login, mountPath: /etc/jobs, readOnly: true}
      volumes:
        - name: login
          projected:
            sources:
              - secret: {name: jobs-token}
              - secret: {name: veena-tls, items: [{key: ca.crt, path: ca.crt}]}
