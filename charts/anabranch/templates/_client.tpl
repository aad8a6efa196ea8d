{{/* A container with a client of the Service. */}}
{{- define "anabranch.client" -}}
image: {{ include "anabranch.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
command: [anabranch]
env:
  {{- include "anabranch.clientEnv" (list . "") | nindent 2 }}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 128Mi}
securityContext:
  {{- include "anabranch.containerSecurity" . | nindent 2 }}
{{- end -}}

{{/* Endpoint and credentials: (list . "name of a Secret"). Without a name, the chart's own access key. */}}
{{- define "anabranch.clientEnv" -}}
{{- $top := index . 0 -}}
{{- $secret := index . 1 | default (ternary (include "anabranch.credentials" $top) "" $top.Values.credentials.create) -}}
- {name: ANABRANCH_ENDPOINT, value: "http://{{ include "anabranch.service" $top }}.{{ $top.Release.Namespace }}:{{ $top.Values.service.port }}"}
- {name: AWS_REGION, value: {{ $top.Values.region | quote }}}
{{- if $secret }}
{{- /* A gateway may not have generated the chart's key yet. A worker watches the Secret, so it need not wait. */}}
{{- $isGenerated := not (index . 1) }}
- name: AWS_ACCESS_KEY_ID
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: accessKeyId, optional: {{ $isGenerated }}}}
- name: AWS_SECRET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: secretAccessKey, optional: {{ $isGenerated }}}}
{{- else }}
# With allowAnonymous, any credentials work.
- {name: AWS_ACCESS_KEY_ID, value: anybody}
- {name: AWS_SECRET_ACCESS_KEY, value: anything}
{{- end }}
{{- end -}}

{{/* Whether the chart runs workers: they need an access key. `helm upgrade --reuse-values` from a release without workers has no
     values for them. */}}
{{- define "anabranch.hasWorker" -}}
{{- if and .Values.worker (or .Values.worker.credentialsSecretName .Values.credentials.create .Values.allowAnonymous) -}}true{{- end -}}
{{- end -}}
