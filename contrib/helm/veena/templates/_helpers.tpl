{{/* The prefix of every object's name. It leaves room for the suffixes of pods and jobs. */}}
{{- define "veena.name" -}}
{{- $name := contains "veena" .Release.Name | ternary .Release.Name (printf "%s-veena" .Release.Name) -}}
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

{{- define "veena.labels" -}}
app.kubernetes.io/name: veena
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "veena.serverLabels" -}}
{{ include "veena.labels" . }}
app.kubernetes.io/component: server
{{- end }}

{{- define "veena.credentialsSecret" -}}
{{ .Values.credentials.existingSecret | default (printf "%s-credentials" (include "veena.name" .)) }}
{{- end }}

{{- define "veena.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "veena.name" .)) }}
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
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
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
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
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

{{/* The spec of a job that runs .script as admin, with the volume claim .claim at /mnt if there is one. */}}
{{- define "veena.job" -}}
{{- $root := .root -}}
{{- $urls := list -}}
{{- range include "veena.initialServers" $root | fromJsonArray }}
{{- $urls = append $urls (printf "https://%s.%s:7942" . (include "veena.domain" $root)) }}
{{- end -}}
backoffLimit: 0
activeDeadlineSeconds: 1800
template:
  metadata:
    labels: {{- include "veena.labels" $root | nindent 6 }}
  spec:
    {{- include "veena.pod" $root | nindent 4 }}
    restartPolicy: Never
    containers:
      - name: veena
        {{- include "veena.container" $root | nindent 8 }}
        command: [sh, -ec, {{ toJson .script }}]
        env:
          - {name: VEENA_URL, value: {{ join "," $urls | quote }}}
          {{- include "veena.login" $root | nindent 10 }}
        volumeMounts:
          {{- include "veena.secretMounts" $root | nindent 10 }}
          {{- if .claim }}
          - {name: claim, mountPath: /mnt}
          {{- end }}
    volumes:
      {{- include "veena.secretVolumes" $root | nindent 6 }}
      {{- with .claim }}
      - {name: claim, persistentVolumeClaim: {claimName: {{ quote . }}}}
      {{- end }}
{{- end }}
