{{- /* An access key with all permissions. Unless it is given, the first gateway generates it. Entries that leave `stringData`
       stay in the Secret, so upgrades and rollbacks keep the key. */ -}}
{{- if .Values.credentials.create }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "anabranch.credentials" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "anabranch.labels" (list . "gateway") | nindent 4 }}
    anabranch.dev/credentials: "true"
  annotations:
    # Applications use the key, so it is kept when the release is uninstalled.
    helm.sh/resource-policy: keep
type: Opaque
stringData:
  {{- with .Values.credentials.accessKeyId }}
  accessKeyId: {{ . | quote }}
  {{- end }}
  {{- with .Values.credentials.secretAccessKey }}
  secretAccessKey: {{ . | quote }}
  {{- end }}
  userName: administrator
{{- end }}
