{{- if and .Values.networkPolicy.enabled .Values.networkPolicy.extraIngress }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "anabranch.fullname" . }}-extra
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "network") | nindent 2 }}
spec:
  # Policies add up, so this one also extends those that the operator creates.
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: {{ list "anabranch" (include "anabranch.name" .) | uniq | toJson }}}
      - {key: app.kubernetes.io/component, operator: In, values: [function, gateway, operator, prometheus, shard, worker]}
  policyTypes: [Ingress]
  ingress:
    {{- toYaml .Values.networkPolicy.extraIngress | nindent 4 }}
{{- end }}
