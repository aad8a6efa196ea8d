{{- $least := .Values.gateway.autoscaling.enabled | ternary .Values.gateway.autoscaling.minReplicas .Values.gateway.replicas }}
{{- if gt (int $least) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "anabranch.fullname" . }}-gateway
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "gateway") | nindent 2 }}
spec:
  {{- toYaml .Values.gateway.podDisruptionBudget | nindent 2 }}
  # Otherwise pods that are not ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "anabranch.selector" (list . "gateway") | nindent 6 }}
{{- end }}
