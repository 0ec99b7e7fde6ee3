{{/* The chart's name, or its alias in a parent chart. Two aliases are two clusters. */}}
{{- define "jatah.name" -}}
{{- .Chart.Name | lower | replace "_" "-" -}}
{{- end }}

{{/* The name of a Service must begin with a letter and have no dot. The name of a release need not. */}}
{{- define "jatah.fullname" -}}
{{- $name := .Release.Name | replace "." "-" -}}
{{- if ne .Chart.Name "jatah" }}{{ $name = printf "%s-%s" (include "jatah.name" .) $name }}{{ end -}}
{{- if regexMatch "^[0-9]" $name }}{{ $name = printf "jatah-%s" $name }}{{ end -}}
{{- if contains "jatah" $name }}{{ $name | trunc 50 | trimAll "-" }}{{ else }}{{ $name | trunc 44 | trimSuffix "-" }}-jatah{{ end -}}
{{- end }}

{{- define "jatah.selector" -}}
app.kubernetes.io/name: {{ include "jatah.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "jatah.labels" -}}
{{ include "jatah.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | quote }}
{{- end }}

{{- define "jatah.secretName" -}}
{{- if .Values.existingSecret }}{{ .Values.existingSecret }}{{ else if .Values.secret }}{{ include "jatah.fullname" . }}{{ else -}}
{{- fail "set existingSecret to the name of a Secret, made with: kubectl create secret generic jatah --from-literal=secret=\"$(openssl rand -base64 32)\"; or set secret" -}}
{{- end -}}
{{- end }}

{{- define "jatah.envoyConfigMap" -}}
{{- if eq (empty .Values.envoy.files) (empty .Values.envoy.existingConfigMap) -}}
{{- fail "the Envoy port needs its rules: set either envoy.files or envoy.existingConfigMap" -}}
{{- end -}}
{{- .Values.envoy.existingConfigMap | default (printf "%s-envoy" (include "jatah.fullname" .)) -}}
{{- end }}

{{- define "jatah.expect" -}}
{{- if ge (int .Values.expect) 0 }}{{ int .Values.expect }}{{ else if eq (int .Values.replicas) 2 }}0{{ else }}{{ int .Values.replicas }}{{ end -}}
{{- end }}

{{/* A probe uses HTTP. If clients need a certificate it runs a command, because the kubelet has none. */}}
{{- define "jatah.probe" -}}
{{- $v := .root.Values -}}
{{- if and $v.tls.secretName $v.tls.clientCA (eq $v.tls.clientAuth "require") -}}
exec:
  command: [/jatah, health, {{ if eq .path "/healthz" }}--live, {{ end }}--addr, "https://127.0.0.1:8080", --ca, /etc/jatah-tls/ca.crt, --cert, /etc/jatah-tls/tls.crt, --key, /etc/jatah-tls/tls.key]
{{- else -}}
httpGet: {path: {{ .path }}, port: http{{ if $v.tls.secretName }}, scheme: HTTPS{{ end }}}
{{- end -}}
{{- end }}
