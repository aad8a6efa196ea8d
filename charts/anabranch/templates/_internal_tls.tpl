{{/* Mutual TLS between pods. */}}
{{- define "anabranch.internalTlsEnv" -}}
{{- with .Values.internalTls -}}
{{- if .secretName -}}
- {name: ANABRANCH_INTERNAL_TLS_DIR, value: /etc/anabranch/internal-tls}
- {name: ANABRANCH_INTERNAL_TLS_MODE, value: {{ .mode }}}
- {name: ANABRANCH_INTERNAL_TLS_NAME, value: {{ .serverName | quote }}}
{{- end }}
{{- end -}}
{{- end -}}

{{- define "anabranch.internalTlsMount" -}}
{{- if .Values.internalTls.secretName -}}
- {name: internal-tls, mountPath: /etc/anabranch/internal-tls, readOnly: true}
{{- end }}
{{- end -}}

{{- define "anabranch.internalTlsVolume" -}}
{{- with .Values.internalTls.secretName -}}
- {name: internal-tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
{{- end }}
{{- end -}}

{{/* An operator that manages other namespaces keeps their certificates in memory. */}}
{{- define "anabranch.certificatesMount" -}}
{{- if eq .Values.operator.watch "AllNamespaces" -}}
- {name: certificates, mountPath: /run/anabranch}
{{- end }}
{{- end -}}

{{- define "anabranch.certificatesVolume" -}}
{{- if eq .Values.operator.watch "AllNamespaces" -}}
- {name: certificates, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
{{- end }}
{{- end -}}

{{/* Pods with plain text and pods with Strict cannot connect to each other. So a change between the two goes through Permissive, and
only after all pods have been replaced. When the chart is rendered without a cluster, nothing is refused. */}}
{{- define "anabranch.refuseTlsJump" -}}
{{- $wanted := ternary .Values.internalTls.mode "Off" (ne .Values.internalTls.secretName "") -}}
{{- $gateway := lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-gateway" (include "anabranch.fullname" .)) -}}
{{- if and .Release.IsUpgrade $gateway -}}
{{- $is := "Off" -}}
{{- range (index $gateway.spec.template.spec.containers 0).env -}}
{{- if eq .name "ANABRANCH_INTERNAL_TLS_MODE" }}{{ $is = .value }}{{ end -}}
{{- end -}}
{{- if and (ne $is $wanted) (ne $is "Permissive") (ne $wanted "Permissive") -}}
{{- fail (printf "internalTls cannot change from %s to %s in one step, because pods with the two settings cannot connect to each other. First upgrade with internalTls.mode Permissive and a secretName, wait until all pods have been replaced, and then upgrade to this setting" $is $wanted) -}}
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
