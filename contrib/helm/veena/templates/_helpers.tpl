{{/* `helm upgrade --reuse-values` takes its defaults from the installed chart, so a template must work without any value
that was added after 0.3.0. */}}

{{/* The prefix of every object's name. It leaves room for the suffixes of pods and jobs. */}}
{{- define "veena.name" -}}
{{- $name := contains "veena" .Release.Name | ternary .Release.Name (printf "%s-veena" .Release.Name) -}}
{{- $name = .Values.fullnameOverride | default $name -}}
{{- if gt (len $name) 44 }}{{ fail (printf "the name %s is longer than 44 characters; use a shorter release name" $name) }}{{ end -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}
{{- fail (printf "%s is not a valid name for a Service; use a release name that starts with a letter and has no dot" $name) }}
{{- end -}}
{{- $name -}}
{{- end }}

{{/* The DNS domain of the servers' pods. */}}
{{- define "veena.domain" -}}
{{ include "veena.name" . }}-servers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "veena.selector" -}}
app.kubernetes.io/name: veena
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "veena.serverSelector" -}}
{{ include "veena.selector" . }}
app.kubernetes.io/component: server
{{- end }}

{{- define "veena.labels" -}}
{{ merge (include "veena.selector" . | fromYaml) (omit (.Values.commonLabels | default dict) "app.kubernetes.io/component") | toYaml }}
{{- end }}

{{- define "veena.serverLabels" -}}
{{ include "veena.labels" . }}
app.kubernetes.io/component: server
{{- end }}

{{/* The annotations of a hook, given its events and weight. Newer Helm prints the log of a job that fails. */}}
{{- define "veena.hook" -}}
helm.sh/hook: {{ first . | quote }}
helm.sh/hook-weight: {{ last . | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
helm.sh/hook-output-log-policy: hook-failed
{{- end }}

{{/* Not empty in the one upgrade that gives skipChecks a new value. Reused values must not disable the checks for good. */}}
{{- define "veena.skipsChecks" -}}
{{- $name := include "veena.name" . -}}
{{- $last := dig "metadata" "annotations" "veena/skipped-checks" "" (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- if and .Release.IsUpgrade .Values.skipChecks (ne (include "veena.skipChecks" .) $last) }}yes{{ end -}}
{{- end }}

{{/* The value as JSON. Helm reads a reused number back as a float, whose plain text would differ. */}}
{{- define "veena.skipChecks" -}}
{{ .Values.skipChecks | default "" | toJson }}
{{- end }}

{{- define "veena.storage" -}}
{{ .Values.storage.size }}/{{ .Values.storage.className }}
{{- end }}

{{/* Pre-upgrade hooks pass a context with a secretSuffix, which selects the copies of veena.nextSecret. */}}
{{- define "veena.credentialsSecret" -}}
{{ .Values.credentials.existingSecret | default (printf "%s-credentials%s" (include "veena.name" .) (.secretSuffix | default "")) }}
{{- end }}

{{- define "veena.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls%s" (include "veena.name" .) (.secretSuffix | default "")) }}
{{- end }}

{{/* Helm updates a generated Secret only after the pre-upgrade hooks. They get this temporary copy of its new .data, or
an expired certificate would fail the check of the upgrade that renews it. */}}
{{- define "veena.nextSecret" -}}
{{- if .root.Release.IsUpgrade }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}-next
  labels: {{- include "veena.labels" .root | nindent 4 }}
  annotations: {{- include "veena.hook" (list "pre-upgrade" -3) | nindent 4 }}
data: {{ toJson .data }}
{{- end }}
{{- end }}

{{- define "veena.backupClaim" -}}
{{ .Values.backup.existingClaim | default (printf "%s-backups" (include "veena.name" .)) }}
{{- end }}

{{/* The spec of a volume claim, given .Values.storage or .Values.backup. */}}
{{- define "veena.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size | quote }}}}
{{- with .className }}
storageClassName: {{ . | quote }}
{{- end }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "veena.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.podSecurityContext }}
securityContext: {{ toJson . }}
{{- else }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ . | quote }}
{{- end }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "veena.container" -}}
image: {{ required "set image to the one that you built with `make image`" .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
{{- with .Values.securityContext }}
securityContext: {{ toJson . }}
{{- else }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
{{- end }}

{{- define "veena.secretVolumes" -}}
- {name: credentials, secret: {secretName: {{ include "veena.credentialsSecret" . | quote }}, defaultMode: 288}}
- {name: tls, secret: {secretName: {{ include "veena.tlsSecret" . | quote }}, defaultMode: 288}}
{{- end }}

{{- define "veena.secretMounts" -}}
- {name: credentials, mountPath: /etc/veena/credentials, readOnly: true}
- {name: tls, mountPath: /etc/veena/tls, readOnly: true}
{{- end }}

{{/* Lets the command `veena` log in without flags. */}}
{{- define "veena.login" -}}
- {name: VEENA_CACERT, value: /etc/veena/tls/ca.crt}
- {name: VEENA_USER, value: admin}
- {name: VEENA_PASSWORD_FILE, value: /etc/veena/credentials/admin}
{{- end }}

{{/* The first three servers form the cluster, and any others join it. */}}
{{- define "veena.initialServers" -}}
{{- $names := list -}}
{{- range until (min 3 .Values.replicas | int) }}{{ $names = append $names (printf "%s-%d" (include "veena.name" $) .) }}{{ end -}}
{{- toJson $names -}}
{{- end }}

{{/* A shell script, given the root and the names of its parts in files/. They can call `probe`. */}}
{{- define "veena.script" -}}
{{- $files := (first .).Files -}}
probe() { [ -z "$VEENA_URL" ] || veena -e '
{{ $files.Get "files/probe.lua" | replace "'" `'"'"'` }}'; }
{{ range rest . }}{{ $files.Get (printf "files/%s" .) | replace "\r" "" }}{{ end }}
{{- end }}

{{/* The spec of a job that runs .script with .args as admin, with the claim .claim or the source .volume at /mnt. */}}
{{- define "veena.job" -}}
{{- $root := .root -}}
{{- $volume := .claim | empty | ternary .volume (dict "persistentVolumeClaim" (dict "claimName" .claim)) -}}
{{- $urls := list -}}
{{- range include "veena.initialServers" $root | fromJsonArray }}
{{- $urls = append $urls (printf "https://%s.%s:7942" . (include "veena.domain" $root)) }}
{{- end -}}
backoffLimit: {{ .retries | default 0 }}
activeDeadlineSeconds: 1800
template:
  metadata:
    labels:
      {{- include "veena.labels" $root | nindent 6 }}
      {{- with .component }}
      app.kubernetes.io/component: {{ . }}
      {{- end }}
  spec:
    {{- include "veena.pod" $root | nindent 4 }}
    restartPolicy: Never
    containers:
      - name: veena
        {{- include "veena.container" $root | nindent 8 }}
        command: [sh, -ec, {{ toJson .script }}]
        {{- with .args }}
        args: {{ prepend . "sh" | toJson }}
        {{- end }}
        env:
          - {name: VEENA_URL, value: {{ join "," $urls | quote }}}
          {{- include "veena.login" $root | nindent 10 }}
        resources: {{ toJson ($root.Values.jobResources | default dict) }}
        volumeMounts:
          {{- include "veena.secretMounts" $root | nindent 10 }}
          {{- if $volume }}
          - {name: mnt, mountPath: /mnt}
          {{- end }}
    volumes:
      {{- include "veena.secretVolumes" $root | nindent 6 }}
      {{- with $volume }}
      - {{ merge (dict "name" "mnt") . | toJson }}
      {{- end }}
{{- end }}
