{{- if include "anabranch.hasWorker" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "anabranch.fullname" . }}-worker
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "worker") | nindent 2 }}
spec:
  replicas: {{ .Values.worker.replicas }}
  selector:
    matchLabels:
      {{- include "anabranch.selector" (list . "worker") | nindent 6 }}
  template:
    metadata:
      {{- include "anabranch.podMetadata" (list . "worker" .Values.worker) | nindent 6 }}
    spec:
      serviceAccountName: {{ .Values.worker.serviceAccountName | default (printf "%s-worker" (include "anabranch.fullname" .)) | quote }}
      terminationGracePeriodSeconds: 30
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "anabranch.podSecurity" . | nindent 8 }}
      {{- with include "anabranch.spread" (list . "worker" .Values.worker) }}
      {{- . | nindent 6 }}
      {{- end }}
      {{- with include "anabranch.scheduling" (list . .Values.worker) }}
      {{- . | nindent 6 }}
      {{- end }}
      containers:
        - name: worker
          image: {{ include "anabranch.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [anabranch]
          args:
            - worker
            - --namespace={{ .Release.Namespace }}
            - --pod-name=$(POD_NAME)
            - --admin-listen={{ include "anabranch.listenHost" . }}:9567
            {{- with .Values.worker.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ANABRANCH_LOG_FORMAT, value: {{ .Values.logFormat }}}
            {{- /* glibc keeps freed memory for each thread, so a worker would need more of it on a node with more cores. */}}
            - {name: MALLOC_ARENA_MAX, value: "2"}
            {{- include "anabranch.clientEnv" (list . .Values.worker.credentialsSecretName) | nindent 12 }}
            {{- with include "anabranch.workerSecret" . }}
            - {name: ANABRANCH_CREDENTIALS_SECRET, value: {{ . | quote }}}
            {{- end }}
            {{- with .Values.worker.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: admin, containerPort: 9567}
          {{- include "anabranch.probes" . | nindent 10 }}
          resources:
            {{- toYaml .Values.worker.resources | nindent 12 }}
          securityContext:
            {{- include "anabranch.containerSecurity" . | nindent 12 }}
          {{- with list (include "anabranch.clientCaMount" .) (include "anabranch.items" .Values.worker.extraVolumeMounts) | compact | join "\n" }}
          volumeMounts:
            {{- . | nindent 12 }}
          {{- end }}
      {{- with list (include "anabranch.clientCaVolume" .) (include "anabranch.items" .Values.worker.extraVolumes) | compact | join "\n" }}
      volumes:
        {{- . | nindent 8 }}
      {{- end }}
{{- end }}
