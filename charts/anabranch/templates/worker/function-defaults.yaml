{{- if include "anabranch.hasWorker" . }}
{{- /* The operator puts it before the `envFrom` of a function, so that the function's own objects win. */}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-function-defaults
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "worker") | nindent 2 }}
data:
  AWS_DEFAULT_REGION: {{ .Values.region | quote }}
{{- end }}
