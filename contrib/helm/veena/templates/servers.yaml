{{- $name := include "veena.name" . }}
{{- $domain := include "veena.domain" . }}
{{- $peers := list }}
{{- range include "veena.initialServers" . | fromJsonArray }}
{{- $peers = append $peers (printf "%s@%s.%s:7943" . . $domain) }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {veena/restored-from: {{ quote .Values.restore.file }}}
spec:
  selector: {{- include "veena.serverLabels" . | nindent 4 }}
  ports:
    - {name: https, port: 7942}
---
# No server is ready before the cluster has formed, so they must find each other earlier.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-servers
  labels: {{- include "veena.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "veena.serverLabels" . | nindent 4 }}
  ports:
    - {name: https, port: 7942}
    - {name: raft, port: 7943}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "veena.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "veena.serverLabels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {veena/restored-from: {{ quote .Values.restore.file }}}
spec:
  serviceName: {{ $name }}-servers
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "veena.serverLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "veena.serverLabels" . | nindent 8 }}
    spec:
      {{- include "veena.pod" . | nindent 6 }}
      {{- $selector := dict "matchLabels" (include "veena.serverLabels" . | fromYaml) | toJson }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}}
            - {weight: 50, podAffinityTerm: {topologyKey: topology.kubernetes.io/zone, labelSelector: {{ $selector }}}}
      containers:
        - name: veena
          {{- include "veena.container" . | nindent 10 }}
          env:
            - {name: VEENA_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: VEENA_URL, value: "https://$(VEENA_ID).{{ $domain }}:7942"}
            {{- include "veena.login" . | nindent 12 }}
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
          ports:
            - {name: https, containerPort: 7942}
            - {name: raft, containerPort: 7943}
          # A start may have to rebuild a large database.
          startupProbe: {httpGet: {path: /healthz, port: https, scheme: HTTPS}, periodSeconds: 2, failureThreshold: 1800}
          livenessProbe: {httpGet: {path: /healthz, port: https, scheme: HTTPS}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: https, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 3}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            {{- include "veena.secretMounts" . | nindent 12 }}
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        {{- include "veena.secretVolumes" . | nindent 8 }}
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "veena.claim" .Values.storage | nindent 8 }}
