# The optional values of the chart, for check-chart and kube-trial.
backup: {schedule: "0 0 29 2 *"}
users:
  - {name: broker, existingSecret: broker-login, grants: ["member:broker-*", "produce:*", "consume:*"]}
load:
  - {kind: topic, name: orders, partitions: 3, replicas: 3, min_in_sync: 2}
  - {kind: setting, name: max_moves, value: 7}
  - kind: policy
    name: admission
    source: |
      --!veena 2
      return { admit = function() return true end }
commonLabels: {team: data}
podLabels: {tier: control}
podAnnotations: {example.com/owner: data}
service: {annotations: {example.com/owner: data}}
networkPolicy: {enabled: true}
jobResources: {requests: {cpu: 10m}}
podSecurityContext: {runAsNonRoot: true, runAsUser: 20002, fsGroup: 20002, seccompProfile: {type: RuntimeDefault}}
extraEnv: [{name: VEENA_LOG_LEVEL, value: info}]
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}]
affinity:
  nodeAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 1, preference: {matchExpressions: [{key: kubernetes.io/os, operator: In, values: [linux]}]}}
