{{- /* The gateway writes the spec of streams and consumers, and Reshards (ADR 2). In a status, it writes only the recent uses of API
       actions with a daily limit. It writes neither Shards nor pods. */ -}}
{{- $name := printf "%s-gateway" (include "anabranch.fullname" .) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "gateway" .Values.serviceAccount.annotations) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "gateway") | nindent 2 }}
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, streamconsumers, queues]
    verbs: [get, list, watch, create, patch, update, delete]
  {{- if .Values.gateway.channels }}
  # The pipes of channels. The admission policy allows a gateway no other targets.
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [list, watch, create, update, delete]
  {{- end }}
  - apiGroups: [anabranch.dev]
    resources: [datastreams/status]
    verbs: [patch]
  - apiGroups: [anabranch.dev]
    resources: [reshards]
    verbs: [get, list, watch, create]
  - apiGroups: [anabranch.dev]
    resources: [shards]
    verbs: [get, list, watch]
  # Account settings (UpdateAccountSettings).
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [anabranch-account]
    verbs: [get, list, watch, patch]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  # The schemas that streams name in spec.format.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get]
  {{- if include "anabranch.objectStore" . }}
  {{- include "anabranch.readBackup" . | nindent 2 }}
  {{- end }}
  # Addresses of shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # Whether an operator runs, for the status.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [anabranch-operator]
    verbs: [get, list, watch]
  # Access keys. RBAC cannot restrict this to Secrets with a label, so do not store other Secrets in this namespace.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch]
  # The keys that the first gateway generates.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "anabranch.fullname" . }}-token-key{{ if .Values.credentials.create }}, {{ include "anabranch.credentials" . }}{{ end }}]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "gateway") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
