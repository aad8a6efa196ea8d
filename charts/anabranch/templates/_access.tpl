{{/* Whether the chart has cluster-wide objects, unless their own values decide. An upgrade with crds.upgrade needs cluster-wide
     permissions anyway. The owner of a namespace may install the chart without them, and Helm cannot ask for the permissions of its
     user. */}}
{{- define "anabranch.isClusterWide" -}}
{{- if .Values.crds.upgrade -}}
{{- if not (and .Release.IsInstall (include "anabranch.namespaceOwners" .)) -}}true{{- end -}}
{{- end -}}
{{- end -}}

{{/* The RoleBindings of the namespace that let someone install the chart without cluster-wide permissions. An installer must be able
     to grant the operator's permission to create Shards, which the roles admin and edit cannot. Such an installer cannot read
     ClusterRoles, so only cluster-admin counts among them. */}}
{{- define "anabranch.namespaceOwners" -}}
{{- $rbac := "rbac.authorization.k8s.io" -}}
{{- $roles := list "ClusterRole/cluster-admin" -}}
{{- range $role := (lookup (printf "%s/v1" $rbac) "Role" .Release.Namespace "").items -}}
{{- if ne (dig "metadata" "labels" "app.kubernetes.io/part-of" "" $role) "anabranch" -}}
{{- range $role.rules -}}
{{- if or (include "anabranch.ruleAllows" (list . "anabranch.dev" "shards" "create")) (include "anabranch.ruleAllows" (list . $rbac "roles" "escalate")) -}}
{{- $roles = append $roles (printf "Role/%s" $role.metadata.name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $owners := list -}}
{{- range (lookup (printf "%s/v1" $rbac) "RoleBinding" .Release.Namespace "").items -}}
{{- if and .subjects (has (printf "%s/%s" .roleRef.kind .roleRef.name) $roles) -}}
{{- $owners = append $owners .metadata.name -}}
{{- end -}}
{{- end -}}
{{- join ", " $owners -}}
{{- end -}}

{{/* Whether a rule of a Role allows a verb: (list RULE GROUP RESOURCE VERB). */}}
{{- define "anabranch.ruleAllows" -}}
{{- $rule := index . 0 -}}
{{- $allows := not $rule.resourceNames -}}
{{- range $field, $wanted := dict "apiGroups" (index . 1) "resources" (index . 2) "verbs" (index . 3) -}}
{{- $listed := get $rule $field | default list -}}
{{- $allows = and $allows (or (has $wanted $listed) (has "*" $listed)) -}}
{{- end -}}
{{- if $allows -}}true{{- end -}}
{{- end -}}

{{/* Whether the chart installs the admission policies for Pipes and for the settings of shard pods. They are cluster-scoped, like the Job that upgrades the CRDs. */}}
{{- define "anabranch.checksPipes" -}}
{{- $wanted := .Values.worker.admissionPolicy | toString -}}
{{- if or (eq $wanted "true") (and (eq $wanted "auto") (include "anabranch.isClusterWide" .)) -}}true{{- end -}}
{{- end -}}

{{/* The Secret with the access key of the workers. Empty if there is none, or if worker.extraEnv has the key. */}}
{{- define "anabranch.workerSecret" -}}
{{- $secret := .Values.worker.credentialsSecretName | default (ternary (include "anabranch.credentials" .) "" .Values.credentials.create) -}}
{{- range .Values.worker.extraEnv -}}
{{- if eq .name "AWS_ACCESS_KEY_ID" }}{{ $secret = "" }}{{ end -}}
{{- end -}}
{{- $secret -}}
{{- end -}}
