{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "anabranch.fullname" . }}-gateway
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "gateway") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "anabranch.selector" (list . "gateway") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        {{- if not .Values.tls.only }}
        - {port: kinesis, protocol: TCP}
        {{- end }}
        {{- if .Values.tls.secretName }}
        - {port: kinesis-tls, protocol: TCP}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- range list "worker" "test" }}
        - podSelector:
            matchLabels:
              {{- include "anabranch.selector" (list $ .) | nindent 14 }}
        {{- end }}
        - podSelector: {matchLabels: {app.kubernetes.io/name: anabranch, app.kubernetes.io/component: function}}
      {{- end }}
    {{- include "anabranch.adminIngress" (list . (and .Values.tls.only "console")) | nindent 4 }}
    # A gateway that is cut off from the shard pods asks the others whether they are too.
    - ports: [{port: admin, protocol: TCP}]
      from:
        - podSelector:
            matchLabels:
              {{- include "anabranch.selector" (list . "gateway") | nindent 14 }}
    # The operator checks whether the node of a gateway is lost.
    - ports: [{port: admin, protocol: TCP}]
      from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ include "anabranch.operatorNamespace" . }}}}
          podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: operator}}
  egress:
    {{- include "anabranch.egress" . | nindent 4 }}
    - ports: [{port: 4569, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: shard}}
    - ports: [{port: 9567, protocol: TCP}]
      to:
        - podSelector:
            matchLabels:
              {{- include "anabranch.selector" (list . "gateway") | nindent 14 }}
{{- end }}
