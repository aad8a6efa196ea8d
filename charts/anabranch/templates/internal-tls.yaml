{{- /* The operator fills this Secret, so that rendering gives the same result each time. */ -}}
{{- if .Values.internalTls.managed }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "anabranch.internalTlsSecret" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "anabranch.labels" (list . "internal-tls") | nindent 4 }}
  annotations:
    # Shard pods mount it, and they outlive the release.
    helm.sh/resource-policy: keep
type: Opaque
{{- end }}
