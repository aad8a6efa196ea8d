{{- /* Helm installs the files in crds/, but never upgrades them. This Job upgrades them with the definitions that are compiled into
       the new operator. They are not templates with the policy `keep`, because Helm could not install the ShardPool in the same
       release as its kind, and because a rollback would remove fields from stored objects. */ -}}
{{- if and .Values.crds.upgrade (ne (toString .Values.crds.hook) "false") }}
{{- $name := printf "%s-upgrade-crds" (include "anabranch.fullname" .) -}}
{{- $clusterName := printf "%s-%s" .Release.Namespace $name -}}
{{- $beforeJob := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-weight" "-10" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" -}}
{{- $job := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-weight" "-5" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "upgrade-crds" $beforeJob) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $clusterName }}
  {{- include "anabranch.metadata" (list . "upgrade-crds" $beforeJob) | nindent 2 }}
rules:
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    verbs: [create]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames:
      - datastreams.anabranch.dev
      - shardpools.anabranch.dev
      - shards.anabranch.dev
      - reshards.anabranch.dev
      - streamconsumers.anabranch.dev
      - queues.anabranch.dev
      - pipes.anabranch.dev
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $clusterName }}
  {{- include "anabranch.metadata" (list . "upgrade-crds" $beforeJob) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $clusterName }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  # A failed Job is kept for its log. The next upgrade removes it.
  {{- include "anabranch.metadata" (list . "upgrade-crds" $job) | nindent 2 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 120
  template:
    metadata:
      {{- include "anabranch.podMetadata" (list . "upgrade-crds" .Values.hooks) | nindent 6 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "anabranch.podSecurity" . | nindent 8 }}
      {{- with include "anabranch.scheduling" (list . .Values.operator) }}
      {{- . | nindent 6 }}
      {{- end }}
      containers:
        - name: upgrade-crds
          image: {{ include "anabranch.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [anabranch-operator]
          args: [apply-crds]
          resources:
            {{- include "anabranch.hookResources" . | nindent 12 }}
          securityContext:
            {{- include "anabranch.containerSecurity" . | nindent 12 }}
{{- end }}
