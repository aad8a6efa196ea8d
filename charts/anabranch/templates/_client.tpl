{{/* A container with a client of the Service. */}}
{{- define "anabranch.client" -}}
image: {{ include "anabranch.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
command: [anabranch]
env:
  {{- include "anabranch.clientEnv" (list . "") | nindent 2 }}
resources:
  {{- include "anabranch.hookResources" . | nindent 2 }}
securityContext:
  {{- include "anabranch.containerSecurity" . | nindent 2 }}
{{- with include "anabranch.clientCaMount" . }}
volumeMounts:
  {{- . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The entry of a Secret with the CA of the gateways' certificate. Empty if clients need none. */}}
{{- define "anabranch.clientCaKey" -}}
{{- if .Values.tls.only }}{{ .Values.tls.ca.key }}{{ end -}}
{{- end -}}

{{- define "anabranch.clientCaMount" -}}
{{- if include "anabranch.clientCaKey" . -}}
- {name: gateway-ca, mountPath: /etc/anabranch/gateway-ca, readOnly: true}
{{- end -}}
{{- end -}}

{{/* Only this entry, because the Secret may have the private key too. */}}
{{- define "anabranch.clientCaVolume" -}}
{{- with include "anabranch.clientCaKey" . -}}
- name: gateway-ca
  secret:
    secretName: {{ $.Values.tls.ca.secretName | default $.Values.tls.secretName | quote }}
    items: [{key: {{ . | quote }}, path: ca.crt}]
{{- end -}}
{{- end -}}

{{/* Endpoint and credentials: (list . "name of a Secret"). Without a name, the chart's own access key. */}}
{{- define "anabranch.clientEnv" -}}
{{- $top := index . 0 -}}
{{- $secret := index . 1 | default (ternary (include "anabranch.credentials" $top) "" $top.Values.credentials.create) -}}
{{- $host := printf "%s.%s" (include "anabranch.service" $top) $top.Release.Namespace -}}
{{- if $top.Values.tls.only -}}
- {name: ANABRANCH_ENDPOINT, value: "https://{{ $top.Values.tls.serverName | default (printf "%s.svc" $host) }}:{{ $top.Values.tls.port }}"}
{{- else -}}
- {name: ANABRANCH_ENDPOINT, value: "http://{{ $host }}:{{ $top.Values.service.port }}"}
{{- end }}
{{- if include "anabranch.clientCaKey" $top }}
- {name: AWS_CA_BUNDLE, value: /etc/anabranch/gateway-ca/ca.crt}
{{- end }}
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

{{/* Whether the chart runs workers: they need an access key. */}}
{{- define "anabranch.hasWorker" -}}
{{- if or .Values.worker.credentialsSecretName .Values.credentials.create .Values.allowAnonymous -}}true{{- end -}}
{{- end -}}
