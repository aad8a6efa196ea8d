{{- /* An access key with all permissions. Unless it is given, the first gateway generates it. No revision of the release contains it
       then, so a rollback cannot bring back a replaced key. Entries that leave `stringData` stay in the Secret. */ -}}
{{- if .Values.credentials.create }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "anabranch.credentials" . }}
  namespace: {{ .Release.Namespace }}
  # Applications use the key, so it is kept when the release is uninstalled.
  {{- include "anabranch.metadata" (list . "gateway" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
    anabranch.dev/credentials: "true"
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
