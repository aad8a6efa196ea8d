{{- if include "anabranch.hasWorker" . }}
{{- /* A worker reads pipes and the Secrets that they name, and writes the status of pipes. */ -}}
{{- $name := printf "%s-worker" (include "anabranch.fullname" .) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "worker" .Values.serviceAccount.annotations) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "worker") | nindent 2 }}
rules:
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [get, list, watch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/status]
    verbs: [patch]
  # Passwords and keys of sources and targets.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
  {{- with include "anabranch.workerSecret" . }}
  # Its own access key.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ . | quote }}]
    verbs: [list, watch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "worker") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
{{- end }}
