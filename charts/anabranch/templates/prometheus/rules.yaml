{{- $known := .Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule" }}
{{- if eq (toString .Values.prometheusRules.enabled) "auto" | ternary $known (eq (toString .Values.prometheusRules.enabled) "true") }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "anabranch.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "monitoring") | nindent 2 }}
    {{- with .Values.prometheusRules.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "rules/anabranch.yaml" | trim | nindent 2 }}
{{- end }}
