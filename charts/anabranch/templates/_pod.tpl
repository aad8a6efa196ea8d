{{/* Common settings of all pods: the Pod Security level `restricted`, and probes on the admin port. */}}

{{- define "anabranch.podUser" -}}
{{- .Values.podUser | toJson | trimAll "\"" -}}
{{- end -}}

{{/* The host of all listeners, for HOST:PORT. */}}
{{- define "anabranch.listenHost" -}}
{{- .Values.listenAddress | replace "::" "[::]" -}}
{{- end -}}

{{- define "anabranch.podSecurity" -}}
runAsNonRoot: true
{{- if ne (include "anabranch.podUser" .) "platform" }}
runAsUser: {{ include "anabranch.podUser" . }}
runAsGroup: {{ include "anabranch.podUser" . }}
fsGroup: {{ include "anabranch.podUser" . }}
{{- end }}
seccompProfile:
  type: RuntimeDefault
{{- end -}}

{{- define "anabranch.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}

{{/* The liveness probe checks that the process responds, the readiness probe that it can serve requests. */}}
{{- define "anabranch.probes" -}}
startupProbe:
  httpGet: {path: /healthz, port: admin}
  periodSeconds: 1
  failureThreshold: 60
livenessProbe:
  httpGet: {path: /healthz, port: admin}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: admin}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 2
{{- end -}}

{{/* Scheduling of a component: (list . .Values.gateway). */}}
{{- define "anabranch.scheduling" -}}
{{- $defaults := (index . 0).Values.defaultScheduling -}}
{{- $found := dict -}}
{{- range $field := list "nodeSelector" "tolerations" "affinity" "priorityClassName" -}}
{{- with index (index $ 1) $field | default (index $defaults $field) -}}
{{- $_ := set $found $field . -}}
{{- end -}}
{{- end -}}
{{- with $found }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* Prefers other nodes and zones for the pods of a component that has several: (list . "worker" .Values.worker). */}}
{{- define "anabranch.spread" -}}
{{- $selector := include "anabranch.selector" (list (index . 0) (index . 1)) -}}
{{- if gt (int (index . 2).replicas) 1 -}}
topologySpreadConstraints:
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - maxSkew: 1
    topologyKey: {{ . }}
    whenUnsatisfiable: ScheduleAnyway
    matchLabelKeys: [pod-template-hash]
    labelSelector:
      matchLabels:
        {{- $selector | nindent 8 }}
  {{- end }}
{{- end -}}
{{- end -}}

{{/* Labels and annotations of a component's pods: (list . "gateway" .Values.gateway). */}}
{{- define "anabranch.podMetadata" -}}
{{- $top := index . 0 -}}
{{- $own := index . 2 | default dict -}}
{{- $isAzure := and (eq (index . 1) "operator") (eq (include "anabranch.objectStoreIdentity" $top) "az") -}}
{{- /* The Cluster Autoscaler removes no node on which a pod has an emptyDir on disk that the annotation does not list. */ -}}
{{- $disposable := ternary (list "data") (list) (eq (index . 1) "prometheus") -}}
{{- range $own.extraVolumes -}}
{{- if hasKey . "emptyDir" }}{{ $disposable = append $disposable .name }}{{ end -}}
{{- end -}}
{{- $annotations := dict -}}
{{- with $disposable }}{{ $_ := set $annotations "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" (join "," .) }}{{ end -}}
labels:
  {{- merge (ternary (dict "azure.workload.identity/use" "true") (dict) $isAzure) ($own.podLabels | default dict) (include "anabranch.podLabels" . | fromYaml) | toYaml | nindent 2 }}
{{- with mergeOverwrite $annotations ($top.Values.commonAnnotations | default dict) ($own.podAnnotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Resources of the containers of hooks. Those of the operator already meet the quota of the namespace. */}}
{{- define "anabranch.hookResources" -}}
{{- .Values.hooks.resources | default .Values.operator.resources | toYaml -}}
{{- end -}}

{{/* The items of a list as YAML, or nothing. */}}
{{- define "anabranch.items" -}}
{{- with . }}{{ toYaml . }}{{ end -}}
{{- end -}}
