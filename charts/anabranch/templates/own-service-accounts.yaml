{{- /* Grants the Roles of workers and shard pods to the ServiceAccounts that the values name. */ -}}
{{- $accounts := dict "shard" .Values.pool.serviceAccountName }}
{{- if include "anabranch.hasWorker" . }}{{ $_ := set $accounts "worker" .Values.worker.serviceAccountName }}{{ end }}
{{- range $component, $account := $accounts }}
{{- if $account }}
{{- $role := printf "%s-%s" (include "anabranch.fullname" $) $component }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}-own-account
  namespace: {{ $.Release.Namespace }}
  {{- /* Shard pods outlive the release. */}}
  {{- $kept := ternary (dict "helm.sh/resource-policy" "keep") (dict) (eq $component "shard") }}
  {{- include "anabranch.metadata" (list $ $component $kept) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ $account | quote }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- end }}
