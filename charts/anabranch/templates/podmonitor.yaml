{{- $known := .Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor" }}
{{- if eq (toString .Values.podMonitor.enabled) "auto" | ternary $known (eq (toString .Values.podMonitor.enabled) "true") }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "anabranch.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "monitoring") | nindent 2 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The operator, the gateways, the workers and the shard pods.
  selector:
    matchExpressions:
      - {key: app.kubernetes.io/part-of, operator: In, values: [anabranch]}
      - {key: app.kubernetes.io/component, operator: In, values: [operator, gateway, worker, shard]}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      # The series of the operator have a namespace label of their own.
      honorLabels: true
      interval: {{ .Values.podMonitor.interval }}
{{- end }}
