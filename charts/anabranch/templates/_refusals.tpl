{{/* Refuses combinations of values that the schema cannot check. */}}
{{- define "anabranch.refuse" -}}
{{- include "anabranch.refuseObjectStore" . -}}
{{- if and (kindIs "invalid" .Values.pool.replicas) (gt (int .Values.pool.minReplicas) (int .Values.pool.maxReplicas)) -}}
{{- fail "pool.minReplicas must not be greater than pool.maxReplicas" -}}
{{- end -}}
{{- if and .Values.tls.only (not .Values.tls.secretName) -}}
{{- fail "tls.only requires tls.secretName: set it to a Secret of type kubernetes.io/tls" -}}
{{- end -}}
{{- with .Values.gateway.autoscaling -}}
{{- if and .enabled (gt (int .minReplicas) (int .maxReplicas)) -}}
{{- fail "gateway.autoscaling.minReplicas must not be greater than gateway.autoscaling.maxReplicas" -}}
{{- end -}}
{{- end -}}
{{- with .Values.gateway.defaultPool -}}
{{- if and $.Values.pool.create (ne . $.Values.pool.name) -}}
{{- fail (printf "gateway.defaultPool is %s, but the chart creates the pool %s: use the same name, or set pool.create to false if the pool already exists" . $.Values.pool.name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
