{{- /* The first server restores in its init container. A job sends it the backup, because all servers share one pod
template, and a ReadWriteOnce volume cannot be mounted on all their nodes. */}}
{{- if .Values.restore.file }}
{{- $name := include "veena.name" . }}
{{- $domain := include "veena.domain" . }}
{{- $others := list }}
{{- range untilStep 1 (int .Values.replicas) 1 }}
{{- $others = append $others (printf "https://%s-%d.%s:7942" $name . $domain) }}
{{- end }}
# In the pod template, this list would make scaling restart the servers.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-restore
  labels: {{- include "veena.labels" . | nindent 4 }}
data:
  other-servers: {{ join "," $others | quote }}
---
{{- $args := list (trimPrefix "/mnt/" .Values.restore.file | printf "/mnt/%s") (printf "%s-0.%s" $name $domain) }}
{{- $spec := include "veena.job" (dict "root" . "script" (include "veena.script" (list . "send-backup")) "args" $args
  "claim" (include "veena.backupClaim" .) "component" "restore" "retries" 6) }}
# A job cannot be changed, so each version of it has its own name.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore-{{ sha256sum $spec | trunc 8 }}
  labels:
    {{- include "veena.labels" . | nindent 4 }}
    app.kubernetes.io/component: restore
spec: {{- $spec | nindent 2 }}
{{- end }}
