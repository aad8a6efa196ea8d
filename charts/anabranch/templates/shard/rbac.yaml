{{- /* Shard pods read the custom resources, but do not write them (ADR 2). The operator creates the pods. They outlive
       the release, and so do these objects: without them, a pod could not be recreated or find the others. */ -}}
{{- $name := printf "%s-shard" (include "anabranch.fullname" .) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "shard" (include "anabranch.keptAccountAnnotations" . | fromYaml)) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "shard" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, shards, reshards, streamconsumers]
    verbs: [get, list, watch]
  {{- if include "anabranch.objectStore" . }}
  {{- include "anabranch.readBackup" . | nindent 2 }}
  {{- end }}
  # Addresses of the other shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "shard" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
