{{- $name := include "veena.name" . }}
{{- $service := .Values.service | default dict }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {{ $service.annotations | default dict | toJson }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "veena.serverSelector" . | nindent 4 }}
  ports:
    - {name: https, port: 7942{{ with $service.nodePort }}, nodePort: {{ . }}{{ end }}}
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
  selector: {{- include "veena.serverSelector" . | nindent 4 }}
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
    matchLabels: {{- include "veena.serverSelector" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations:
    veena/restored-from: {{ quote .Values.restore.file }}
    veena/pod-template: {{ include "veena.serverPodHash" . | quote }}
    veena/storage: {{ include "veena.storage" . | quote }}
    veena/skipped-checks: {{ include "veena.skipChecks" . | quote }}
spec:
  serviceName: {{ $name }}-servers
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "veena.serverSelector" . | nindent 6 }}
  template: {{- include "veena.serverPod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "veena.claim" .Values.storage | nindent 8 }}
