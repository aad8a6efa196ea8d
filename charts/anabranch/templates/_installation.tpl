{{/* Settings of this namespace for the operator: its flags without dashes. They are environment variables of the operator, or a
ConfigMap if the operator is in another namespace. */}}
{{- define "anabranch.settings" -}}
shard-image: {{ include "anabranch.image" . | quote }}
shard-service-account: {{ include "anabranch.fullname" . }}-shard
image-pull-policy: {{ .Values.image.pullPolicy }}
{{- with .Values.imagePullSecrets }}
{{- $names := list }}
{{- range . }}{{ $names = append $names .name }}{{ end }}
image-pull-secrets: {{ join "," $names | quote }}
{{- end }}
account-id: {{ .Values.accountId | quote }}
region: {{ .Values.region | quote }}
log-format: {{ .Values.logFormat }}
rebalance-after: {{ .Values.placement.rebalanceAfterSeconds | int | quote }}
replace-after: {{ .Values.placement.replaceAfterSeconds | int | quote }}
{{- with .Values.placement.catchUpRate }}
catch-up-rate: {{ . | quote }}
{{- end }}
network-policies: {{ .Values.networkPolicy.enabled | quote }}
{{- with .Values.networkPolicy.monitoring }}
monitoring-peers: {{ toJson . | quote }}
{{- end }}
pod-user: {{ include "anabranch.podUser" . | quote }}
pod-listen-address: {{ .Values.listenAddress | quote }}
{{- with .Values.commonLabels }}
pod-labels: {{ toJson . | quote }}
{{- end }}
{{- with .Values.commonAnnotations }}
pod-annotations: {{ toJson . | quote }}
{{- end }}
{{- with include "anabranch.scheduling" (list . dict) }}
pod-scheduling: {{ fromYaml . | toJson | quote }}
{{- end }}
{{- range $pods, $resources := .Values.defaultResources }}
{{- with $resources }}
{{ $pods }}-resources: {{ toJson . | quote }}
{{- end }}
{{- end }}
{{- with .Values.encryption.keysSecretName }}
encryption-keys-secret: {{ . | quote }}
{{- end }}
{{- with include "anabranch.internalTlsSecret" . }}
internal-tls-secret: {{ . | quote }}
internal-tls-mode: {{ include "anabranch.internalTlsMode" $ }}
internal-tls-name: {{ $.Values.internalTls.serverName | quote }}
{{- end }}
{{- if include "anabranch.managesTls" . }}
internal-tls-managed: "true"
{{- end }}
{{- if .Values.prometheus.install }}
prometheus-service: {{ include "anabranch.fullname" . }}-prometheus
{{- end }}
{{- end -}}

{{/* The same settings as environment variables of the operator. */}}
{{- define "anabranch.settingsEnv" -}}
{{- $lines := list -}}
{{- range $name, $value := include "anabranch.settings" . | fromYaml -}}
{{- $lines = printf "- {name: ANABRANCH_%s, value: %s}" ($name | upper | replace "-" "_") ($value | quote) | append $lines -}}
{{- end -}}
{{- join "\n" $lines -}}
{{- end -}}

{{/* Namespace and ServiceAccount of the operator that manages this namespace. */}}
{{- define "anabranch.operatorNamespace" -}}
{{- .Values.operator.enabled | ternary .Release.Namespace .Values.operator.elsewhere.namespace -}}
{{- end -}}

{{- define "anabranch.operatorServiceAccount" -}}
{{- .Values.operator.enabled | ternary (printf "%s-operator" (include "anabranch.fullname" .)) .Values.operator.elsewhere.serviceAccountName -}}
{{- end -}}

{{- define "anabranch.refuseTwoOperators" -}}
{{- with .Values.operator -}}
{{- if and .enabled .elsewhere.namespace -}}
{{- fail "operator.elsewhere.namespace requires operator.enabled false: set both, or leave the namespace empty" -}}
{{- end -}}
{{- if not .enabled -}}
{{- if not .elsewhere.namespace -}}
{{- fail "operator.enabled is false: set operator.elsewhere.namespace to the namespace of an operator with operator.watch AllNamespaces" -}}
{{- end -}}
{{- if eq .elsewhere.namespace $.Release.Namespace -}}
{{- fail (printf "operator.elsewhere.namespace is %s, the namespace of this release: set operator.enabled to true, or use another namespace" .elsewhere.namespace) -}}
{{- end -}}
{{- if eq .watch "AllNamespaces" -}}
{{- fail "operator.watch AllNamespaces requires operator.enabled true: set operator.watch to Namespace in this installation" -}}
{{- end -}}
{{- if $.Values.prometheus.url -}}
{{- fail "prometheus.url is a setting of the operator, which is in another namespace: set it there, or set prometheus.install here" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $there := lookup "v1" "ConfigMap" .Release.Namespace "anabranch-installation" -}}
{{- with dig "metadata" "annotations" "meta.helm.sh/release-name" "" ($there | default dict) -}}
{{- if ne . $.Release.Name -}}
{{- fail (printf "release %s is already installed in namespace %s, and a namespace can have only one installation: use another namespace, or upgrade that release" . $.Release.Namespace) -}}
{{- end -}}
{{- end -}}
{{- end -}}
