{{/* Mutual TLS between pods. */}}

{{/* Whether the operator issues the certificate. An empty secretName differs from none: it has always meant no TLS. */}}
{{- define "anabranch.managesTls" -}}
{{- with .Values.internalTls -}}
{{- if and (not .secretName) (kindIs "bool" .managed | ternary .managed (kindIs "invalid" .secretName)) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* The Secret with the certificate. Empty without TLS. */}}
{{- define "anabranch.internalTlsSecret" -}}
{{- if include "anabranch.managesTls" . -}}
{{- include "anabranch.fullname" . }}-internal-tls
{{- else -}}
{{- .Values.internalTls.secretName | default "" -}}
{{- end -}}
{{- end -}}

{{/* With Auto, the operator tells the pods when to stop accepting plain text. */}}
{{- define "anabranch.internalTlsMode" -}}
{{- if and (include "anabranch.managesTls" .) (eq .Values.internalTls.mode "Strict") -}}
Auto
{{- else -}}
{{- include "anabranch.internalTlsSecret" . | empty | ternary "Off" .Values.internalTls.mode -}}
{{- end -}}
{{- end -}}

{{- define "anabranch.internalTlsEnv" -}}
{{- if include "anabranch.internalTlsSecret" . -}}
- {name: ANABRANCH_INTERNAL_TLS_DIR, value: /etc/anabranch/internal-tls}
- {name: ANABRANCH_INTERNAL_TLS_MODE, value: {{ include "anabranch.internalTlsMode" . }}}
- {name: ANABRANCH_INTERNAL_TLS_NAME, value: {{ .Values.internalTls.serverName | quote }}}
{{- end -}}
{{- end -}}

{{- define "anabranch.internalTlsMount" -}}
{{- if include "anabranch.internalTlsSecret" . -}}
- {name: internal-tls, mountPath: /etc/anabranch/internal-tls, readOnly: true}
{{- end }}
{{- end -}}

{{/* With `items`, the kubelet starts no container before the operator has filled the Secret and the ConfigMap. */}}
{{- define "anabranch.internalTlsVolume" -}}
{{- with include "anabranch.internalTlsSecret" . -}}
- name: internal-tls
  {{- if include "anabranch.managesTls" $ }}
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ . | quote }}
          items:
            {{- range list "ca.crt" "tls.crt" "tls.key" }}
            - {key: {{ . }}, path: {{ . }}}
            {{- end }}
      - configMap:
          name: {{ . | quote }}
          items: [{key: mode, path: mode}]
  {{- else }}
  secret:
    secretName: {{ . | quote }}
    defaultMode: 0440
  {{- end }}
{{- end }}
{{- end -}}

{{/* The operator keeps the certificates that it issues, and those of other namespaces, in memory. */}}
{{- define "anabranch.copiesCertificates" -}}
{{- if or (eq .Values.operator.watch "AllNamespaces") (include "anabranch.managesTls" .) }}true{{ end -}}
{{- end -}}

{{- define "anabranch.operatorTlsMounts" -}}
{{- if .Values.internalTls.secretName }}
{{ include "anabranch.internalTlsMount" . }}
{{- end }}
{{- if include "anabranch.copiesCertificates" . }}
- {name: certificates, mountPath: /run/anabranch}
{{- end }}
{{- end -}}

{{- define "anabranch.operatorTlsVolumes" -}}
{{- if .Values.internalTls.secretName }}
{{ include "anabranch.internalTlsVolume" . }}
{{- end }}
{{- if include "anabranch.copiesCertificates" . }}
- {name: certificates, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
{{- end }}
{{- end -}}

{{/* Pods with plain text and pods with Strict cannot connect to each other. So a change between the two goes through Permissive, and
only after all pods have been replaced. When the chart is rendered without a cluster, nothing is refused. */}}
{{- define "anabranch.refuseTlsJump" -}}
{{- $wanted := include "anabranch.internalTlsMode" . -}}
{{- $gateway := lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-gateway" (include "anabranch.fullname" .)) -}}
{{- if and .Release.IsUpgrade $gateway -}}
{{- $is := "Off" -}}
{{- range (index $gateway.spec.template.spec.containers 0).env -}}
{{- if eq .name "ANABRANCH_INTERNAL_TLS_MODE" }}{{ $is = .value }}{{ end -}}
{{- end -}}
{{- range $gateway.spec.template.spec.volumes -}}
{{- if and (eq .name "internal-tls") (ne $wanted "Off") -}}
{{- if ne (hasKey . "projected") (include "anabranch.managesTls" $ | empty | not) -}}
{{- fail "the issuer of internalTls cannot change while TLS is on, because pods with the two certificates do not trust each other. First turn TLS off: upgrade with internalTls.managed false and without internalTls.secretName, and wait until all pods have been replaced" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $isGradual := or (eq $is "Permissive") (eq $wanted "Permissive") (and (ne $is "Strict") (ne $wanted "Strict")) -}}
{{- if and (ne $is $wanted) (not $isGradual) -}}
{{- fail (printf "internalTls cannot change from %s to %s in one step, because pods with the two settings cannot connect to each other. First upgrade with internalTls.mode Permissive and a certificate, wait until all pods have been replaced, and then upgrade to this setting" $is $wanted) -}}
{{- end -}}
{{- if and (eq $is "Permissive") (ne $wanted "Permissive") -}}
{{- if ne (int (dig "status" "updatedReplicas" 0 $gateway)) (int (dig "status" "replicas" 0 $gateway)) -}}
{{- fail (printf "internalTls cannot change to %s yet, because some gateways are not Permissive. Wait for `kubectl rollout status -n %s deployment/%s`" $wanted .Release.Namespace $gateway.metadata.name) -}}
{{- end -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/component" "" .) "shard" -}}
{{- $isSaid := has "--internal-tls-mode=permissive" (index .spec.template.spec.containers 0).args -}}
{{- $isSeen := eq (int (dig "status" "observedGeneration" 0 .)) (int .metadata.generation) -}}
{{- $isDone := and (eq (int (dig "status" "updatedReplicas" 0 .)) (int .spec.replicas)) (eq (int (dig "status" "readyReplicas" 0 .)) (int .spec.replicas)) -}}
{{- if not (and $isSaid $isSeen $isDone) -}}
{{- fail (printf "internalTls cannot change to %s yet, because some pods of StatefulSet %s are not Permissive. Wait for `kubectl wait -n %s shardpools --all --for=condition=Progressing=False --timeout=30m`" $wanted .metadata.name $.Release.Namespace) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
