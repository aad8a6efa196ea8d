{{- /* Kubernetes adds these rules to its roles view, edit and admin. Each includes the rules of the one before it. The names contain
       the namespace, so that each installation owns its roles. */ -}}
{{- $aggregate := .Values.rbac.aggregate }}
{{- if kindIs "bool" $aggregate | ternary $aggregate (include "anabranch.isClusterWide" .) }}
{{- $name := printf "%s-%s" .Release.Namespace (include "anabranch.fullname" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-view
  {{- include "anabranch.metadata" (list . "users") | nindent 2 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, pipes, queues, reshards, shardpools, shards, streamconsumers]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-edit
  {{- include "anabranch.metadata" (list . "users") | nindent 2 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  # Only the operator writes shards and statuses.
  - apiGroups: [anabranch.dev]
    resources: [datastreams, pipes, queues, reshards, shardpools, streamconsumers]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/scale, shardpools/scale]
    verbs: [get, update, patch]
  # These roles can read the Secrets with access keys anyway.
  - apiGroups: [anabranch.dev]
    resources: [datastreams/records]
    verbs: [get, create]
{{- end }}
