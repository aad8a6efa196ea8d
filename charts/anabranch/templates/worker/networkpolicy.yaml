{{- if and .Values.networkPolicy.enabled (include "anabranch.hasWorker" .) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "anabranch.fullname" . }}-worker
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "worker") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "anabranch.selector" (list . "worker") | nindent 6 }}
  # Egress is not limited, because the targets of pipes can be anywhere.
  policyTypes: [Ingress]
  ingress:
    {{- include "anabranch.adminIngress" (list .) | nindent 4 }}
{{- end }}
