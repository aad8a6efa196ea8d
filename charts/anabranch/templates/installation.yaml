{{- /* Names the operator of this namespace. The name is fixed, so that a namespace has only one installation with one operator, and so
       that an operator in another namespace does not have to read any other ConfigMap. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-installation
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "installation") | nindent 2 }}
data:
  operator-namespace: {{ include "anabranch.operatorNamespace" . }}
  {{- if not .Values.operator.enabled }}
  {{- include "anabranch.settings" . | nindent 2 }}
  {{- end }}
