{{/* The chart's name, or its alias in a parent chart. Two aliases are two clusters. */}}
{{- define "jatah.name" -}}
{{- .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" -}}
{{- end }}

{{/*
The name of a Service must begin with a letter and have no dot. The name of a release need not.
50 characters leave room for the suffixes that a StatefulSet adds.
*/}}
{{- define "jatah.fullname" -}}
{{- $app := .Values.nameOverride | default "jatah" -}}
{{- $name := .Release.Name | replace "." "-" -}}
{{- $byAlias := ne (include "jatah.name" .) $app -}}
{{- if $byAlias }}{{ $name = printf "%s-%s" (include "jatah.name" .) $name }}{{ end -}}
{{- if regexMatch "^[0-9]" $name }}{{ $name = printf "%s-%s" $app $name }}{{ end -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride -}}
{{- else if contains $app $name -}}
{{- $name | trunc 50 | trimAll "-" -}}
{{- else -}}
{{- $name | trunc (int (sub 49 (len $app))) | trimSuffix "-" }}-{{ $app -}}
{{- end -}}
{{- end }}

{{/* The alerts need "jatah" in the name of the job, and one job for each cluster. */}}
{{- define "jatah.job" -}}
{{- $job := printf "%s/%s" .Release.Namespace (include "jatah.fullname" .) -}}
{{- $job }}{{ if not (contains "jatah" $job) }}/jatah{{ end -}}
{{- end }}

{{- define "jatah.serviceAccountName" -}}
{{- .Values.serviceAccount.name | default (ternary (include "jatah.fullname" .) "default" .Values.serviceAccount.create) -}}
{{- end }}

{{/* Not empty on OpenShift. */}}
{{- define "jatah.openShift" -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}true{{ end -}}
{{- end }}

{{/*
The node reads its Secrets and writes its volume as a member of fsGroup, whatever its user id is.
OpenShift chooses that group itself, and rejects a pod that names another.
*/}}
{{- define "jatah.podSecurityContext" -}}
{{- $context := deepCopy .Values.podSecurityContext -}}
{{- $groupIsChosen := or (hasKey $context "fsGroup") (include "jatah.openShift" .) -}}
{{- if not $groupIsChosen }}{{ $_ := set $context "fsGroup" 65532 }}{{ end -}}
{{- toYaml $context -}}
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
{{- fail "set existingSecret to the name of a Secret, made with: openssl rand -base64 32 | kubectl create secret generic jatah --from-file=secret=/dev/stdin; or set secret" -}}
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

{{/* What the pods of the nodes and of the hook have in common. */}}
{{- define "jatah.pod" -}}
enableServiceLinks: false # The node needs none of a service's variables, such as JATAH_PORT.
automountServiceAccountToken: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
securityContext:
  {{- include "jatah.podSecurityContext" . | nindent 2 }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "jatah.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/*
The metadata of a hook's object. A failed Job stays until the next attempt, so that its log can be read.
Helm keeps a rejected upgrade as a revision, and would roll back to it like to any other. So a rollback is checked too.
*/}}
{{- define "jatah.hook" -}}
labels:
  {{- include "jatah.labels" .root | nindent 2 }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade,pre-rollback
  helm.sh/hook-weight: {{ .weight | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* Marks the source of a volume or a variable as optional, because a parent chart may create it after the hook. */}}
{{- define "jatah.optional" -}}
{{- range pick (default dict .) "configMap" "secret" "configMapKeyRef" "secretKeyRef" -}}
{{- $_ := set . "optional" true -}}
{{- end -}}
{{- end }}
