{{/* The URL of the bucket, or nothing. */}}
{{- define "anabranch.objectStore" -}}
{{- .Values.objectStore.url | default "" -}}
{{- end -}}

{{/* s3, gs or az, or nothing. */}}
{{- define "anabranch.objectStoreScheme" -}}
{{- include "anabranch.objectStore" . | splitList "://" | first -}}
{{- end -}}

{{/* The scheme, if the pods have no keys for the bucket. */}}
{{- define "anabranch.objectStoreIdentity" -}}
{{- if not .Values.objectStore.credentialsSecretName }}{{ include "anabranch.objectStoreScheme" . }}{{ end -}}
{{- end -}}

{{- define "anabranch.restores" -}}
{{- if and (include "anabranch.objectStore" .) (eq .Values.objectStore.restore "IfEmpty") }}true{{ end -}}
{{- end -}}

{{/* The operator passes these settings on to the shard pods. */}}
{{- define "anabranch.objectStoreEnv" -}}
{{- with .Values.objectStore -}}
{{- $env := dict "OBJECT_STORE" .url "OBJECT_STORE_ENDPOINT" .endpoint "OBJECT_STORE_REGION" .region "OBJECT_STORE_KEYS_SECRET" .credentialsSecretName -}}
{{- $env = merge $env (dict "LOCAL_RETENTION" .localRetention "BACKUP_INTERVAL" .backupInterval "RESTORE_WINDOW" .restoreWindow) -}}
{{- if .ca.secretName -}}
{{- $env = merge $env (dict "OBJECT_STORE_CA" "/etc/anabranch/object-store/ca.crt" "OBJECT_STORE_CA_SECRET" .ca.secretName "OBJECT_STORE_CA_KEY" .ca.key) -}}
{{- end -}}
{{- if .recoveryKeySecretName }}{{ $_ := set $env "RECOVERY_KEY" "/etc/anabranch/recovery/key" }}{{ end -}}
{{- if include "anabranch.restores" $ -}}
{{- $env = merge $env (dict "RESTORE_IF_EMPTY" "true" "RESTORE_TO" .restoreTo) -}}
{{- $env = merge $env (dict "RESTORE_POOL" $.Values.gateway.defaultPool "RESTORE_FACTOR" $.Values.gateway.defaultReplicationFactor) -}}
{{- end -}}
{{- range $name, $value := $env }}
{{- if $value }}
- {name: ANABRANCH_{{ $name }}, value: {{ $value | quote }}}
{{- end }}
{{- end }}
{{- with .storageAccount }}
- {name: AZURE_STORAGE_ACCOUNT_NAME, value: {{ . | quote }}}
{{- end }}
{{- with $secret := .credentialsSecretName }}
{{- $keys := dict "s3" (dict "ANABRANCH_OBJECT_STORE_ACCESS_KEY_ID" "accessKeyId" "ANABRANCH_OBJECT_STORE_SECRET_ACCESS_KEY" "secretAccessKey") }}
{{- $keys = merge $keys (dict "gs" (dict "GOOGLE_SERVICE_ACCOUNT_KEY" "serviceAccountKey") "az" (dict "AZURE_STORAGE_ACCOUNT_KEY" "accountKey")) }}
{{- range $name, $key := get $keys (include "anabranch.objectStoreScheme" $) }}
- name: {{ $name }}
  valueFrom: {secretKeyRef: {name: {{ $secret | quote }}, key: {{ $key }}}}
{{- end }}
{{- end }}
{{- end -}}
{{- end -}}

{{- define "anabranch.objectStoreMounts" -}}
{{- if include "anabranch.objectStore" . -}}
{{- if .Values.objectStore.ca.secretName }}
- {name: object-store-ca, mountPath: /etc/anabranch/object-store, readOnly: true}
{{- end }}
{{- if .Values.objectStore.recoveryKeySecretName }}
- {name: recovery-key, mountPath: /etc/anabranch/recovery, readOnly: true}
{{- end }}
{{- end -}}
{{- end -}}

{{- define "anabranch.objectStoreVolumes" -}}
{{- if include "anabranch.objectStore" . -}}
{{- with .Values.objectStore -}}
{{- if .ca.secretName }}
- name: object-store-ca
  secret: {secretName: {{ .ca.secretName | quote }}, items: [{key: {{ .ca.key | default "ca.crt" | quote }}, path: ca.crt}]}
{{- end }}
{{- with .recoveryKeySecretName }}
- name: recovery-key
  secret: {secretName: {{ . | quote }}, items: [{key: key, path: key}], defaultMode: 288}
{{- end }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* A rule for gateways and shard pods. */}}
{{- define "anabranch.readBackup" -}}
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [anabranch-backup]
  verbs: [get, list, watch]
{{- end -}}

{{/* Annotations of the ServiceAccounts of the operator and the shard pods. Both outlive the release. */}}
{{- define "anabranch.keptAccountAnnotations" -}}
{{- $own := .Values.objectStore.serviceAccountAnnotations | default dict -}}
{{- toYaml (merge (dict "helm.sh/resource-policy" "keep") $own .Values.serviceAccount.annotations) -}}
{{- end -}}

{{- define "anabranch.refuseObjectStore" -}}
{{- $url := include "anabranch.objectStore" . -}}
{{- $scheme := include "anabranch.objectStoreScheme" . -}}
{{- with .Values.objectStore -}}
{{- if eq $scheme "file" -}}
{{- fail "objectStore.url cannot be a directory, because the pods share no file system: use s3://, gs:// or az://" -}}
{{- end -}}
{{- if and $url (not (regexMatch "^(s3|gs|az)://[a-z0-9][a-z0-9._-]*(/[.]*[A-Za-z0-9_=-][A-Za-z0-9_.=-]*)*/?$" $url)) -}}
{{- fail "objectStore.url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX, with only letters, digits and . _ - = in the prefix. The address of a server belongs in objectStore.endpoint" -}}
{{- end -}}
{{- if and (eq $scheme "az") (not .storageAccount) -}}
{{- fail "objectStore.url with az:// requires objectStore.storageAccount" -}}
{{- end -}}
{{- if and $url .storageAccount (ne $scheme "az") -}}
{{- fail "objectStore.storageAccount requires an objectStore.url with az://" -}}
{{- end -}}
{{- if and $url (not $.Values.operator.enabled) -}}
{{- fail "objectStore requires an operator in this namespace: set operator.enabled to true" -}}
{{- end -}}
{{- if and (not $url) (eq .restore "IfEmpty") -}}
{{- fail "objectStore.restore requires objectStore.url" -}}
{{- end -}}
{{- if and .restoreTo (not (include "anabranch.restores" $)) -}}
{{- fail "objectStore.restoreTo requires objectStore.restore IfEmpty" -}}
{{- end -}}
{{- end -}}
{{- /* The operator checks this too, for tools that render the chart without a cluster. */ -}}
{{- $found := lookup "v1" "ConfigMap" .Release.Namespace "anabranch-backup" -}}
{{- $state := dig "data" "state" "{}" ($found | default dict) | fromJson -}}
{{- if and $state.hasSoleCopies (ne (trimSuffix "/" $url) $state.url) -}}
{{- fail (printf "some records exist only in %s: keep objectStore.url until they have expired or their streams are deleted" $state.url) -}}
{{- end -}}
{{- end -}}
