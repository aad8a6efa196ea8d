{{- /* An access key with all permissions. Entries that leave `stringData` stay in the Secret, so upgrades keep the key. */ -}}
{{- if .Values.credentials.create }}
{{- $id := .Values.credentials.accessKeyId }}
{{- $secret := .Values.credentials.secretAccessKey }}
{{- /* Scripts read the key right after `helm install`. Without a cluster, as under Argo CD, the list is empty and the output
       must not change. The first gateway generates the key then. */}}
{{- if and .Release.IsInstall (lookup "v1" "Secret" .Release.Namespace "") }}
{{- $found := (lookup "v1" "Secret" .Release.Namespace (include "anabranch.credentials" .)).data | default dict }}
{{- if not $found.secretAccessKey }}
{{- $id = $id | default (printf "AKIA%s" (randAlphaNum 16 | upper)) }}
{{- $secret = $secret | default (randAlphaNum 40) }}
{{- end }}
{{- end }}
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
  {{- with $id }}
  accessKeyId: {{ . | quote }}
  {{- end }}
  {{- with $secret }}
  secretAccessKey: {{ . | quote }}
  {{- end }}
  userName: administrator
{{- end }}
