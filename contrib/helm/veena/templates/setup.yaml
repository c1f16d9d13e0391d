{{- /* Applies the values `users` and `load`. An upgrade does that before its rollout, so that a rejected line cannot fail
it after the data has migrated. The job after the rollout has work only if no server was ready before. */}}
{{- if and (or .Values.users .Values.load) (not (include "veena.skipsChecks" .)) }}
{{- $name := include "veena.name" . }}
{{- $users := dict }}
{{- range .Values.users }}{{ $_ := set $users .name . }}{{ end }}

{{- /* Grants become dump lines, so that they are written only if they differ. A line in `load` takes precedence. */}}
{{- $lines := list }}
{{- $usersInLoad := list }}
{{- range .Values.load }}
{{- $lines = append $lines (toJson .) }}
{{- if eq .kind "user" }}{{ $usersInLoad = append $usersInLoad .name }}{{ end }}
{{- end }}
{{- range $user := $users }}
{{- $grants := list }}
{{- range $user.grants }}
{{- $parts := splitn ":" 2 . }}
{{- $grant := dict "action" $parts._0 }}
{{- with $parts._1 }}{{ $_ := set $grant "patterns" (splitList "," . | compact) }}{{ end }}
{{- $grants = append $grants $grant }}
{{- end }}
{{- if not (has $user.name $usersInLoad) }}
{{- $lines = append $lines (dict "kind" "user" "name" $user.name "grants" $grants | toJson) }}
{{- end }}
{{- end }}

{{- /* An installation waits for a user's Secret. An upgrade is refused at once if it needs one that is missing. */}}
{{- $sources := list (dict "configMap" (dict "name" (printf "%s-load" $name))) }}
{{- range $users }}
{{- $item := dict "key" (.key | default "password") "path" (printf "password-%s" .name) }}
{{- $secret := dict "name" .existingSecret "items" (list $item) "optional" $.Release.IsUpgrade }}
{{- $sources = append $sources (dict "secret" $secret) }}
{{- end }}
{{- $args := concat (.Values.acceptDataLoss | default false | ternary (list "--yes") list) (keys $users | sortAlpha) }}
{{- $job := dict "args" $args "volume" (dict "projected" (dict "sources" $sources)) }}
{{- $events := .Release.IsUpgrade | ternary "pre-upgrade,post-upgrade" "post-install,post-upgrade" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-load
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {{- include "veena.hook" (list $events -3) | nindent 4 }}
data:
  load.jsonl: {{ join "\n" $lines | toJson }}
{{- if .Release.IsUpgrade }}
---
{{- $next := dict "Release" .Release "Values" .Values "secretSuffix" "-next" }}
{{- $script := include "veena.script" (list . "skip-if-down" "set-up") }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-pre-setup
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {{- include "veena.hook" (list "pre-upgrade" -1) | nindent 4 }}
spec: {{- include "veena.job" (merge (dict "root" $next "script" $script) $job) | nindent 2 }}
{{- end }}
---
{{- $script := include "veena.script" (list . "set-up") }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-setup
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {{- include "veena.hook" (list "post-install,post-upgrade" 1) | nindent 4 }}
{{- /* A rollout may interrupt a request, and every step can be repeated. */}}
spec: {{- include "veena.job" (merge (dict "root" . "script" $script "retries" 2) $job) | nindent 2 }}
{{- end }}
