{{- if include "anabranch.objectStore" . }}
{{- $name := printf "%s-operator" (include "anabranch.fullname" .) }}
{{- $restores := include "anabranch.restores" . }}
{{- $state := dict "apiGroups" (list "") "resources" (list "configmaps") "resourceNames" (list "anabranch-backup") "verbs" (list "get" "create" "patch") }}
{{- $rules := list }}
{{- if .Values.objectStore.recoveryKeySecretName }}
{{- $rules = append $rules (dict "apiGroups" (list "") "resources" (list "secrets") "verbs" (list "get" "list" (and $restores "create") | compact)) }}
{{- end }}
{{- if $restores }}
{{- $rules = append $rules (dict "apiGroups" (list "anabranch.dev") "resources" (list "datastreams" "streamconsumers" "queues" "pipes") "verbs" (list "create")) }}
{{- $rules = append $rules (dict "apiGroups" (list "anabranch.dev") "resources" (list "queues") "verbs" (list "patch")) }}
{{- end }}
{{- range $role, $rules := dict "bucket-state" (list $state) "backup" $rules }}
{{- if $rules }}
{{- range $kind := list "Role" "RoleBinding" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}-{{ $role }}
  namespace: {{ $.Release.Namespace }}
  {{- /* An operator without objectStore must still see that a bucket has records. */}}
  {{- $kept := ternary (dict "helm.sh/resource-policy" "keep") (dict) (eq $role "bucket-state") }}
  {{- include "anabranch.metadata" (list $ "operator" $kept) | nindent 2 }}
{{- if eq $kind "Role" }}
rules:
  {{- toYaml $rules | nindent 2 }}
{{- else }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-{{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
