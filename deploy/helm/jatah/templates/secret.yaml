{{- if and .Values.secret (not .Values.existingSecret) }}
{{- $live := dig "data" .Values.secretKey "" (lookup "v1" "Secret" .Release.Namespace (include "jatah.fullname" .)) }}
{{- if and $live (ne (b64dec $live) .Values.secret) }}
{{- fail "changing secret would split the cluster: keep it, and see \"Rotate the secret\" in the chart's README.md" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "jatah.fullname" . }}
  labels:
    {{- include "jatah.labels" . | nindent 4 }}
type: Opaque
immutable: true # for tools that render the chart without a cluster, and so miss its check of the secret
stringData:
  {{ .Values.secretKey | quote }}: {{ .Values.secret | quote }}
{{- end }}
