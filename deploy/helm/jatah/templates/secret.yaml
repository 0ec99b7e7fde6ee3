{{- if and .Values.secret (not .Values.existingSecret) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "jatah.fullname" . }}
  labels:
    {{- include "jatah.labels" . | nindent 4 }}
type: Opaque
stringData:
  {{ .Values.secretKey | quote }}: {{ .Values.secret | quote }}
{{- end }}
