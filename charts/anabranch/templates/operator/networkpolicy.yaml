{{- if and .Values.operator.enabled .Values.networkPolicy.enabled }}
{{- $isWide := eq .Values.operator.watch "AllNamespaces" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "anabranch.fullname" . }}-operator
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "anabranch.selector" (list . "operator") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    {{- include "anabranch.adminIngress" (list .) | nindent 4 }}
  egress:
    {{- include "anabranch.egress" . | nindent 4 }}
    {{- if $isWide }}
    # The Prometheus of an installation with prometheus.install.
    - ports: [{port: 9090, protocol: TCP}]
      to:
        - namespaceSelector: {}
          podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: prometheus}}
    {{- else if .Values.prometheus.install }}
    - ports: [{port: 9090, protocol: TCP}]
      to:
        - podSelector:
            matchLabels:
              {{- include "anabranch.selector" (list . "prometheus") | nindent 14 }}
    {{- end }}
    {{- with .Values.prometheus.url }}
    # Prometheus at prometheus.url. Most network plugins see the port of the pod, not that of its Service.
    - ports:
        - {port: {{ include "anabranch.portOfUrl" . }}, protocol: TCP}
        {{- range $.Values.networkPolicy.prometheusPorts }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- if include "anabranch.objectStore" . }}
    # The bucket, and the service that exchanges a token for keys.
    - ports:
        {{- range list "443" (include "anabranch.portOfUrl" (.Values.objectStore.endpoint | default "https://s3")) | uniq }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- if eq (include "anabranch.objectStoreIdentity" .) "gs" }}
    # The tokens of GKE, with and without Dataplane V2.
    - {ports: [{port: 80, protocol: TCP}], to: [{ipBlock: {cidr: 169.254.169.254/32}}]}
    - {ports: [{port: 988, protocol: TCP}], to: [{ipBlock: {cidr: 169.254.169.252/32}}]}
    {{- end }}
    # The check whether the node of a gateway is lost.
    - ports: [{port: 9567, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: gateway}}
          {{- if $isWide }}
          namespaceSelector: {}
          {{- end }}
    # State and load of shard pods.
    - ports: [{port: 4569, protocol: TCP}, {port: 9567, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: shard}}
          {{- if $isWide }}
          namespaceSelector: {}
          {{- end }}
{{- end }}
