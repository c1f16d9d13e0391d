{{- /* Checks that refuse an upgrade before it changes the servers. */}}
{{- $name := include "veena.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $before := dig "metadata" "annotations" dict $set }}
{{- if and .Values.restore.file (dig "status" "readyReplicas" 0 $set) (ne .Values.restore.file (get $before "veena/restored-from")) }}
{{- fail "an upgrade cannot restore a running cluster; see docs/operations/kubernetes.md#restore, or clear restore.file" }}
{{- end }}
{{- with get $before "veena/storage" }}
{{- if ne . (include "veena.storage" $) }}
{{- fail "Kubernetes cannot change the volumes of a StatefulSet; see docs/operations/kubernetes.md#larger-volumes" }}
{{- end }}
{{- end }}
{{- if and .Release.IsUpgrade (not (include "veena.skipsChecks" .)) }}
{{- $next := dict "Release" .Release "Values" .Values "secretSuffix" "-next" }}
{{- $server := include "veena.server" $next | fromYaml }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check-config
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {{- include "veena.hook" (list "pre-upgrade" -2) | nindent 4 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 1800
  template:
    metadata:
      labels: {{- include "veena.labels" . | nindent 8 }}
    spec:
      {{- include "veena.pod" . | nindent 6 }}
      restartPolicy: Never
      {{- with .Values.initContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - name: veena
          {{- include "veena.container" . | nindent 10 }}
          env: {{ prepend $server.env (dict "name" "VEENA_ID" "value" (printf "%s-0" $name)) | toJson }}
          args: {{ append $server.args "--check-config" | toJson }}
          resources: {{ toJson (.Values.jobResources | default dict) }}
          volumeMounts: {{ toJson $server.volumeMounts }}
      volumes: {{ append $server.volumes (dict "name" "data" "emptyDir" dict) | toJson }}

{{- /* A rollout does not stop for an alarm. This hook runs after `load`, which may bring the converted policies. */}}
{{- $restartsServers := ne (get $before "veena/pod-template") (include "veena.serverPodHash" .) }}
{{- if $restartsServers }}
{{- $script := include "veena.script" (list . "skip-if-down" "check-policies") }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check-policies
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {{- include "veena.hook" (list "pre-upgrade" 0) | nindent 4 }}
spec: {{- include "veena.job" (dict "root" $next "script" $script) | nindent 2 }}
{{- end }}

{{- /* A rollout stops the last server whatever the state of the others, and each further one only after its predecessor
is ready. So it keeps the quorum if the last server can be spared. Fewer than three servers can never spare one. This hook
runs after a scale-down has removed its servers. */}}
{{- $count := min .Values.replicas (dig "spec" "replicas" .Values.replicas $set) }}
{{- if and (ge $count 3) $restartsServers }}
{{- $script := printf `%sveena health --wait --timeout 20s --without %s-%d --ignore only_replica,no_failover || {
  echo "This upgrade restarts the servers, which could end the quorum. If it is the repair, see" >&2
  echo "docs/operations/kubernetes.md#repair-a-server-that-is-down. To proceed anyway, add --set skipChecks=$(date +%%s)." >&2
  exit 1
}` (include "veena.script" (list . "skip-if-down")) $name (sub $count 1) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check-quorum
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {{- include "veena.hook" (list "pre-upgrade" 1) | nindent 4 }}
spec: {{- include "veena.job" (dict "root" $next "script" $script) | nindent 2 }}
{{- end }}
{{- end }}
