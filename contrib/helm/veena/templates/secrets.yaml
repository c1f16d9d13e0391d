{{- /* Generated Secrets are read back on each upgrade and outlive `helm uninstall`, because volumes and backups need them. */}}
{{- $name := include "veena.name" . }}
{{- /* A cluster returns a list even if it has no Secrets. Without a cluster, every rendering would generate new ones. */}}
{{- $missing := list }}
{{- if not .Values.credentials.existingSecret }}{{ $missing = append $missing "credentials.existingSecret" }}{{ end }}
{{- if not .Values.tls.existingSecret }}{{ $missing = append $missing "tls.existingSecret" }}{{ end }}
{{- if $missing }}
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
{{- fail (printf "this rendering cannot read the cluster, so it would replace the Secrets each time; set %s, or use --dry-run=server for a preview; see docs/operations/kubernetes.md#argo-cd-and-helm-template" (join " and " $missing)) }}
{{- end }}
{{- end }}

{{- if not .Values.credentials.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (printf "%s-credentials" $name)).data | default dict }}
{{- $data := dict "admin" ($old.admin | default (randAlphaNum 32 | b64enc))
  "secret" ($old.secret | default (randAlphaNum 48 | b64enc)) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-credentials
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data: {{ toJson $data }}
{{- include "veena.nextSecret" (dict "root" . "name" (printf "%s-credentials" $name) "data" $data) }}
{{- end }}

{{- if not .Values.tls.existingSecret }}
{{- $oldCA := (lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $name)).data }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (printf "%s-tls" $name) }}
{{- if and $old (not $oldCA) }}
{{- fail (printf "the Secret %s-tls exists without %s-ca; set tls.existingSecret to use it" $name $name) }}
{{- end }}
{{- $ca := "" }}
{{- if $oldCA }}
{{- $ca = buildCustomCert (get $oldCA "tls.crt") (get $oldCA "tls.key") }}
{{- else }}
{{- $ca = genCA (printf "%s CA" $name) 3650 }}
{{- end }}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
{{- $names := list (printf "*.%s" (include "veena.domain" .)) $name (printf "%s.%s" $name .Release.Namespace) $service
  (printf "%s.%s" $service .Values.clusterDomain) "localhost" | concat .Values.tls.extraNames }}
{{- $request := printf "%d %d %s" (int .Values.tls.generation) (int .Values.tls.days) (join "," $names) }}
{{- $data := $old.data }}
{{- if ne (dig "metadata" "annotations" "veena/issued-for" "" $old) $request }}
{{- $cert := genSignedCert $name (list "127.0.0.1") $names (int .Values.tls.days) $ca }}
{{- $data = dict "tls.crt" (b64enc $cert.Cert) "tls.key" (b64enc $cert.Key) "ca.crt" (b64enc $ca.Cert) }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-ca
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-tls
  labels: {{- include "veena.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep, veena/issued-for: {{ quote $request }}}
data: {{ toJson $data }}
{{- include "veena.nextSecret" (dict "root" . "name" (printf "%s-tls" $name) "data" $data) }}
{{- end }}
