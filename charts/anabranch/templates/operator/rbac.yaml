{{- /* The operator needs every permission that it grants to the pods that it creates. Each namespace grants these permissions to its
       operator, in this or in another namespace. So an operator for several namespaces can only change those that name it. */ -}}
{{- $name := printf "%s-operator" (include "anabranch.fullname" .) -}}
{{- $operator := include "anabranch.operatorServiceAccount" . -}}
{{- $operatorNamespace := include "anabranch.operatorNamespace" . -}}
{{- if .Values.operator.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  # Kept for the operator's last requests: see removal-rbac.yaml.
  {{- include "anabranch.metadata" (list . "operator" (include "anabranch.keptAccountAnnotations" . | fromYaml)) | nindent 2 }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
rules:
  # The spec of users: read it, and write finalizers.
  - apiGroups: [anabranch.dev]
    resources: [datastreams, streamconsumers]
    verbs: [get, list, watch, patch, update]
  - apiGroups: [anabranch.dev]
    resources: [queues]
    verbs: [get, list, watch]
  # The pool and shards of a stream, and reshards after a change of spec.shards.
  - apiGroups: [anabranch.dev]
    resources: [shardpools, shards, reshards]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/status, shardpools/status, shards/status, reshards/status, streamconsumers/status, queues/status]
    verbs: [get, patch, update]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/finalizers, shardpools/finalizers, shards/finalizers, reshards/finalizers, streamconsumers/finalizers]
    verbs: [update]
  # Pipes, and the pods of their functions.
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [get, list, watch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/status]
    verbs: [patch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/finalizers]
    verbs: [update]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, create, patch, delete]
  # Events. Only an event says why a StatefulSet cannot create a pod.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list, create, patch]
  # Shard pods and their Services, NetworkPolicies and disruption budgets.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch, update, delete]
  # Expansion and labels of volumes. The operator deletes a claim only after a move has emptied its volume.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  # Nodes and zones of shard pods, lost pods, rollouts, and pods of functions that crash.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, delete]
  # Addresses of shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, update, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $operator }}
    namespace: {{ $operatorNamespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-leader
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-leader
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-leader
subjects:
  - kind: ServiceAccount
    name: {{ $operator }}
    namespace: {{ $operatorNamespace }}
{{- if or (include "anabranch.managesTls" .) (and (not .Values.operator.enabled) .Values.internalTls.secretName) }}
---
# The certificate for TLS between pods. An operator in this namespace mounts it, unless it issues it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-certificate
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "anabranch.internalTlsSecret" . | quote }}]
    {{- if include "anabranch.managesTls" . }}
    # Create and patch, to restore it after a deletion.
    verbs: [get, update, create, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "anabranch.internalTlsSecret" . | quote }}]
    verbs: [get, update]
    {{- else }}
    verbs: [get]
    {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-certificate
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-certificate
subjects:
  - kind: ServiceAccount
    name: {{ $operator }}
    namespace: {{ $operatorNamespace }}
{{- end }}
{{- if eq .Values.operator.watch "AllNamespaces" }}
{{- $clusterName := printf "%s-%s" .Release.Namespace $name }}
---
# Find the namespaces whose installation names this operator: one ConfigMap in each namespace, and nothing else.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $clusterName }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [anabranch-installation]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $clusterName }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $clusterName }}
subjects:
  - kind: ServiceAccount
    name: {{ $operator }}
    namespace: {{ $operatorNamespace }}
{{- end }}
