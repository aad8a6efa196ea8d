{{- /* The operator removes the finalizers of the streams and the budgets of the pools when its namespace or its release is
       deleted. By then Helm has deleted the operator's other permissions, so these are kept. */ -}}
{{- $name := printf "%s-operator-removal" (include "anabranch.fullname" .) -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams]
    verbs: [list, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [deletecollection]
  # Whether the namespace, the release or the operator is being deleted.
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [{{ .Release.Namespace | quote }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [anabranch-installation]
    verbs: [get]
  {{- if .Values.operator.enabled }}
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [list]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "anabranch.operatorServiceAccount" . }}
    namespace: {{ include "anabranch.operatorNamespace" . }}
