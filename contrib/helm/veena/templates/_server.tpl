{{/* What the servers and the check of their configuration share. VEENA_ID must be defined before the environment. */}}
{{- define "veena.server" -}}
{{- $domain := include "veena.domain" . -}}
{{- $peers := list -}}
{{- range include "veena.initialServers" . | fromJsonArray }}
{{- $peers = append $peers (printf "%s@%s.%s:7943" . . $domain) }}
{{- end -}}
env:
  - {name: VEENA_URL, value: "https://$(VEENA_ID).{{ $domain }}:7942"}
  {{- include "veena.login" . | nindent 2 }}
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
args:
  - --data=/data/veena
  - --http=0.0.0.0:7942
  - --cluster=0.0.0.0:7943
  - --advertise-http=$(VEENA_ID).{{ $domain }}:7942
  - --advertise-cluster=$(VEENA_ID).{{ $domain }}:7943
  - --peers={{ join "," $peers }}
  - --own-partitions=off
  - --admin-password-file=/etc/veena/credentials/admin
  - --cluster-secret-file=/etc/veena/credentials/secret
  - --tls-cert=/etc/veena/tls/tls.crt
  - --tls-key=/etc/veena/tls/tls.key
  - --cluster-tls-cert=/etc/veena/tls/tls.crt
  - --cluster-tls-key=/etc/veena/tls/tls.key
  - --cluster-tls-ca=/etc/veena/tls/ca.crt
  {{- range .Values.args }}
  - {{ quote . }}
  {{- end }}
volumeMounts:
  {{- include "veena.secretMounts" . | nindent 2 }}
  - {name: data, mountPath: /data}
  - {name: tmp, mountPath: /tmp}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
volumes:
  {{- include "veena.secretVolumes" . | nindent 2 }}
  - {name: tmp, emptyDir: {}}
  {{- range .Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* The servers' pod template. Any change of it starts a rollout. */}}
{{- define "veena.serverPod" -}}
{{- $server := include "veena.server" . | fromYaml -}}
{{- $selector := dict "matchLabels" (include "veena.serverSelector" . | fromYaml) -}}
metadata:
  labels: {{ merge (include "veena.serverLabels" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
  {{- with .Values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "veena.pod" . | nindent 2 }}
  {{- with .Values.terminationGracePeriodSeconds }}
  terminationGracePeriodSeconds: {{ . }}
  {{- end }}
  {{- with .Values.topologySpreadConstraints }}
  topologySpreadConstraints:
    {{- range . }}
    - {{ merge (deepCopy .) (hasKey . "labelSelector" | ternary dict (dict "labelSelector" $selector)) | toJson }}
    {{- end }}
  {{- end }}
  affinity:
    {{- range $kind, $rules := .Values.affinity }}
    {{ $kind }}: {{ toJson $rules }}
    {{- end }}
    {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
    podAntiAffinity:
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: kubernetes.io/hostname, labelSelector: {{ toJson $selector }}}
      {{- end }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {{ toJson $selector }}}}
        - {weight: 50, podAffinityTerm: {topologyKey: topology.kubernetes.io/zone, labelSelector: {{ toJson $selector }}}}
    {{- end }}
  {{- if or .Values.initContainers .Values.restore.file }}
  initContainers:
    {{- range .Values.initContainers }}
    - {{ toJson . }}
    {{- end }}
    {{- if .Values.restore.file }}
    - name: veena-restore
      {{- include "veena.container" . | nindent 6 }}
      command: [sh, -ec, {{ include "veena.script" (list . "receive-backup") | toJson }}]
      env:
        - {name: VEENA_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: VEENA_CACERT, value: /etc/veena/tls/ca.crt}
        # Clearing restore.file deletes the ConfigMap while pods of this template may still have to start.
        - name: VEENA_URL
          valueFrom: {configMapKeyRef: {name: {{ include "veena.name" . }}-restore, key: other-servers, optional: true}}
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - {name: tls, mountPath: /etc/veena/tls, readOnly: true}
        - {name: data, mountPath: /data}
    {{- end }}
  {{- end }}
  containers:
    - name: veena
      {{- include "veena.container" . | nindent 6 }}
      env:
        - {name: VEENA_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        {{- toYaml $server.env | nindent 8 }}
      args: {{- toYaml $server.args | nindent 8 }}
      ports:
        - {name: https, containerPort: 7942}
        - {name: raft, containerPort: 7943}
      # A start may have to rebuild a large database.
      startupProbe: {httpGet: {path: /healthz, port: https, scheme: HTTPS}, periodSeconds: 2, failureThreshold: 1800}
      livenessProbe: {httpGet: {path: /healthz, port: https, scheme: HTTPS}, timeoutSeconds: 5, failureThreshold: 6}
      readinessProbe: {httpGet: {path: /readyz, port: https, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 3}
      resources: {{ toJson .Values.resources }}
      volumeMounts: {{ toJson $server.volumeMounts }}
    {{- range .Values.sidecars }}
    - {{ toJson . }}
    {{- end }}
  volumes: {{ toJson $server.volumes }}
{{- end }}

{{/* Identifies the pod template by its contents, so that an upgrade can tell whether it restarts the servers. */}}
{{- define "veena.serverPodHash" -}}
{{ include "veena.serverPod" . | fromYaml | toJson | sha256sum }}
{{- end }}
