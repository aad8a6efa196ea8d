{{- if and .Values.operator.enabled (gt (int .Values.operator.replicas) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "anabranch.fullname" . }}-operator
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
spec:
  {{- toYaml .Values.operator.podDisruptionBudget | nindent 2 }}
  # Otherwise pods that are not ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "anabranch.selector" (list . "operator") | nindent 6 }}
{{- end }}
