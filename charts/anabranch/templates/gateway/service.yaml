apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.service" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "gateway" .Values.service.annotations) | nindent 2 }}
    {{- if include "anabranch.managesTls" . }}
    # Pods accept plain text as soon as a rollback or an upgrade removes this label.
    anabranch.dev/internal-tls: managed
    {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if eq .Values.service.type "LoadBalancer" }}
  {{- with .Values.service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- with .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- /* Kubernetes 1.30 drops the field. Since 1.34 the value is also called PreferSameZone, which many versions of Cilium ignore. */}}
  {{- if and .Values.service.preferSameZone (semverCompare ">=1.31.0-0" .Capabilities.KubeVersion.Version) }}
  trafficDistribution: PreferClose
  {{- end }}
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "anabranch.selector" (list . "gateway") | nindent 4 }}
  ports:
    {{- if not .Values.tls.only }}
    - name: kinesis
      port: {{ .Values.service.port }}
      targetPort: kinesis
      protocol: TCP
      appProtocol: http
    {{- end }}
    {{- if .Values.tls.secretName }}
    - name: kinesis-tls
      port: {{ .Values.tls.port }}
      targetPort: kinesis-tls
      protocol: TCP
      appProtocol: https
    {{- end }}
