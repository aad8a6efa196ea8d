{{/* Whether the chart installs the admission policy for Pipes. It is cluster-scoped, like the Job that upgrades the CRDs. */}}
{{- define "anabranch.checksPipes" -}}
{{- $wanted := dig "admissionPolicy" "auto" (.Values.worker | default dict) | toString -}}
{{- if or (eq $wanted "true") (and (eq $wanted "auto") .Values.crds.upgrade) -}}true{{- end -}}
{{- end -}}

{{/* The Secret with the access key of the workers. Empty if there is none, or if worker.extraEnv has the key. */}}
{{- define "anabranch.workerSecret" -}}
{{- $secret := .Values.worker.credentialsSecretName | default (ternary (include "anabranch.credentials" .) "" .Values.credentials.create) -}}
{{- range .Values.worker.extraEnv -}}
{{- if eq .name "AWS_ACCESS_KEY_ID" }}{{ $secret = "" }}{{ end -}}
{{- end -}}
{{- $secret -}}
{{- end -}}
