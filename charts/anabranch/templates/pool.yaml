{{- with .Values.pool }}
{{- if .create }}
apiVersion: anabranch.dev/v1alpha1
kind: ShardPool
metadata:
  name: {{ .name }}
  namespace: {{ $.Release.Namespace }}
  # Its pods store records, so it is kept when the release is uninstalled.
  {{- include "anabranch.metadata" (list $ "pool" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec:
  {{- if kindIs "invalid" .replicas }}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  {{- else }}
  replicas: {{ .replicas }}
  {{- end }}
  shardsPerPod: {{ .shardsPerPod }}
  storage:
    size: {{ toJson .storage.size | trimAll "\"" | toYaml }}
    {{- with .storage.storageClassName }}
    storageClassName: {{ . }}
    {{- end }}
  resources:
    {{- toYaml .resources | nindent 4 }}
  topologySpread: {{ .topologySpread }}
  {{- $fields := dict "onePodPerNode" .onePodPerNode "requiredZones" .requiredZones "labels" .podLabels "annotations" .podAnnotations "serviceAccountName" .serviceAccountName "volumes" .extraVolumes "volumeMounts" .extraVolumeMounts }}
  {{- range $field, $value := $fields }}
  {{- with $value }}
  {{- dict $field . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- with include "anabranch.scheduling" (list $ .) }}
  {{- . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
