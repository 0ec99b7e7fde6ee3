{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "jatah.fullname" . }}
  labels:
    {{- include "jatah.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "jatah.selector" . | nindent 6 }}
      app.kubernetes.io/component: api
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ include "jatah.fullname" . }}
        ca: {secret: {name: {{ .Values.tls.secretName | quote }}, key: ca.crt}}
        {{- if and .Values.tls.clientCA (eq .Values.tls.clientAuth "require") }}
        cert: {secret: {name: {{ .Values.tls.secretName | quote }}, key: tls.crt}}
        keySecret: {name: {{ .Values.tls.secretName | quote }}, key: tls.key}
        {{- end }}
      {{- end }}
      {{- with .Values.serviceMonitor.tokenSecret.name }}
      authorization:
        credentials: {name: {{ . | quote }}, key: {{ $.Values.serviceMonitor.tokenSecret.key | quote }}}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: {{ include "jatah.job" . | quote }}}
---
# The servers do not count the decisions of instances and sidecars, so Prometheus scrapes those too.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "jatah.fullname" . }}
  labels:
    {{- include "jatah.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- with .Values.serviceMonitor.instances.namespaces }}
  namespaceSelector:
    matchNames: {{ toJson . }}
  {{- end }}
  selector:
    matchLabels:
      {{- toYaml .Values.serviceMonitor.instances.podLabels | nindent 6 }}
  podMetricsEndpoints:
    - port: {{ .Values.serviceMonitor.instances.port | quote }}
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- with .Values.serviceMonitor.tokenSecret.name }}
      authorization:
        credentials: {name: {{ . | quote }}, key: {{ $.Values.serviceMonitor.tokenSecret.key | quote }}}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: {{ printf "%s/instances" (include "jatah.job" .) | quote }}}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "jatah.fullname" . }}
  labels:
    {{- include "jatah.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "prometheus-rules.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
