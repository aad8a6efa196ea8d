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
{{- $bound := kindIs "invalid" $.Values.pool.replicas | ternary "maxReplicas" "replicas" -}}
{{- $pods := get $.Values.pool $bound | int -}}
{{- $factor := int $.Values.gateway.defaultReplicationFactor -}}
{{- if and $.Values.pool.create (lt $pods $factor) -}}
{{- fail (printf "pool.%s is %d, but each new stream needs %d pods: raise it, or lower gateway.defaultReplicationFactor" $bound $pods $factor) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* A running installation upgrades from the previous release only. The operator checks the shard pods. When the chart is rendered
without a cluster, nothing is refused. */}}
{{- define "anabranch.refuseUnsupportedUpgrade" -}}
{{- $previous := "0.6.0" -}}
{{- $names := list -}}
{{- range $component := list "operator" "gateway" "worker" -}}
{{- $name := printf "%s-%s" (include "anabranch.fullname" $) $component -}}
{{- $found := lookup "apps/v1" "Deployment" $.Release.Namespace $name | default dict -}}
{{- $version := dig "metadata" "labels" "helm.sh/chart" "" $found | regexFind "[0-9]+\\.[0-9]+\\.[0-9]+" | default $previous -}}
{{- if and (semverCompare (printf "<%s" $previous) $version) (gt (int (dig "spec" "replicas" 0 $found)) 0) -}}
{{- $names = append $names $name -}}
{{- end -}}
{{- end -}}
{{- with $names -}}
{{- fail (printf "these Deployments run a release before %s: %s. Upgrade to %s first. Or accept downtime: run `kubectl delete -n %s deployment %s`, repeat this upgrade, and then delete all shard pods at once" $previous (join ", " .) $previous $.Release.Namespace (join " " .)) -}}
{{- end -}}
{{- end -}}
