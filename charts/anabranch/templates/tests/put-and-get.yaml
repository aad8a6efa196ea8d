{{- /* The test needs the access key of the chart, or anonymous access. */ -}}
{{- if and .Values.tests.enabled (or .Values.credentials.create .Values.allowAnonymous) }}
{{- $name := printf "%s-test" (include "anabranch.fullname" .) -}}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "test" (merge (dict "helm.sh/hook-weight" "-5") $hook)) | nindent 2 }}
spec:
  shards: 1
  replication: {factor: 1}
  {{- if .Values.pool.create }}
  pool: {{ .Values.pool.name }}
  {{- end }}
  deletionPolicy: Delete
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- $ofObject := include "anabranch.metadata" (list . "test" $hook) | fromYaml }}
  {{- include "anabranch.podMetadata" (list . "test" .Values.hooks) | fromYaml | mergeOverwrite $ofObject | toYaml | nindent 2 }}
spec:
  # Puts fail until the stream is active, and are retried until the deadline.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 180
  automountServiceAccountToken: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- include "anabranch.podSecurity" . | nindent 4 }}
  {{- with include "anabranch.scheduling" (list . .Values.operator) }}
  {{- . | nindent 2 }}
  {{- end }}
  {{- with include "anabranch.clientCaVolume" . }}
  volumes:
    {{- . | nindent 4 }}
  {{- end }}
  initContainers:
    - name: put
      {{- include "anabranch.client" . | nindent 6 }}
      args: [put, {{ $name }}, "put by helm test", --key=test]
  containers:
    # Exits after it has received a record.
    - name: get
      {{- include "anabranch.client" . | nindent 6 }}
      args: [tail, {{ $name }}, --from=trim-horizon, --count=1]
{{- end }}
