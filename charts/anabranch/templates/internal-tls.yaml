{{- /* The operator fills these objects, so that rendering gives the same result each time. */ -}}
{{- if include "anabranch.managesTls" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "anabranch.internalTlsSecret" . }}
  namespace: {{ .Release.Namespace }}
  # Shard pods mount it, and they outlive the release.
  {{- include "anabranch.metadata" (list . "internal-tls" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
type: Opaque
---
# Says whether pods accept plain text. It is not kept, so that an upgrade after a rollback does not start with an old answer.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "anabranch.internalTlsSecret" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "internal-tls") | nindent 2 }}
{{- end }}
