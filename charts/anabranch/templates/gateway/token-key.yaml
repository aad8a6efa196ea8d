{{- /* Key that protects shard iterators, pagination tokens and temporary credentials, shared by all gateways. Unless it is given,
       the first gateway generates it. */ -}}
{{- $name := printf "%s-token-key" (include "anabranch.fullname" .) }}
{{- $found := lookup "v1" "Secret" .Release.Namespace $name | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  # Consumers hold iterators of the streams that outlive the release, so it is kept when the release is uninstalled.
  {{- include "anabranch.metadata" (list . "gateway" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
type: Opaque
{{- if .Values.gateway.tokenKey }}
stringData:
  key: {{ .Values.gateway.tokenKey | quote }}
{{- else if and (dig "data" "key" "" $found) (not (dig "metadata" "annotations" "anabranch.dev/generated" "" $found)) }}
# No gateway has generated this key, so it comes from a chart. Helm would remove it if it were no longer here.
data:
  key: {{ $found.data.key | quote }}
{{- end }}
