apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "jatah.fullname" . }}
  labels:
    {{- include "jatah.labels" . | nindent 4 }}
data:
  jatah.yaml: |
    {{- toYaml .Values.config | nindent 4 }}
{{- if and .Values.envoy.enabled .Values.envoy.files }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "jatah.envoyConfigMap" . }}
  labels:
    {{- include "jatah.labels" . | nindent 4 }}
data:
  {{- toYaml .Values.envoy.files | nindent 2 }}
{{- end }}
