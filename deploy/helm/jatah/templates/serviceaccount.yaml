{{- if .Values.serviceAccount.create }}
# The nodes never call the API of Kubernetes. So the account has no role, and the pods get no token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "jatah.serviceAccountName" . | quote }}
  labels:
    {{- include "jatah.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
