{{- if .Values.prometheus.enabled }}
{{- $name := include "veena.name" . }}
{{- $labels := merge (include "veena.labels" . | fromYaml) .Values.prometheus.labels | toJson }}
{{- $username := .Values.prometheus.user | default "prometheus" }}
{{- $user := dict }}
{{- range .Values.users }}{{ if eq .name $username }}{{ $user = . }}{{ end }}{{ end }}
{{- if not (has "observe" ($user.grants | default list)) }}
{{- fail (printf "Prometheus needs a login; create a Secret with the key password, and add {name: %s, existingSecret: SECRET, grants: [observe]} to users" $username) }}
{{- end }}
{{- /* A PodMonitor can take the user's name only from a Secret. */}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics-user
  labels: {{- include "veena.labels" . | nindent 4 }}
data: {username: {{ b64enc $username | quote }}}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {{- include "veena.serverSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      basicAuth:
        username: {name: {{ $name }}-metrics-user, key: username}
        password: {name: {{ $user.existingSecret | quote }}, key: {{ $user.key | default "password" | quote }}}
      tlsConfig:
        ca: {secret: {name: {{ include "veena.tlsSecret" . | quote }}, key: ca.crt}}
        serverName: {{ $name }}-0.{{ include "veena.domain" . }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec: {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
