{{- if .Values.operator.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "anabranch.fullname" . }}-operator
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "operator") | nindent 2 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  selector:
    matchLabels:
      {{- include "anabranch.selector" (list . "operator") | nindent 6 }}
  template:
    metadata:
      {{- include "anabranch.podMetadata" (list . "operator" .Values.operator) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "anabranch.fullname" . }}-operator
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "anabranch.podSecurity" . | nindent 8 }}
      {{- with include "anabranch.spread" (list . "operator" .Values.operator) }}
      {{- . | nindent 6 }}
      {{- end }}
      {{- with include "anabranch.scheduling" (list . .Values.operator) }}
      {{- . | nindent 6 }}
      {{- end }}
      containers:
        - name: operator
          image: {{ include "anabranch.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [anabranch-operator]
          args:
            - --namespace={{ .Release.Namespace }}
            - --admin-listen={{ include "anabranch.listenHost" . }}:9567
            {{- with .Values.operator.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- /* glibc keeps freed memory for each thread. */}}
            - {name: MALLOC_ARENA_MAX, value: "2"}
            - {name: ANABRANCH_WATCH, value: {{ .Values.operator.watch }}}
            # Settings of this namespace.
            {{- include "anabranch.settingsEnv" . | nindent 12 }}
            {{- if .Values.internalTls.secretName }}
            - {name: ANABRANCH_INTERNAL_TLS_DIR, value: /etc/anabranch/internal-tls}
            {{- end }}
            {{- if include "anabranch.copiesCertificates" . }}
            - {name: ANABRANCH_CERTIFICATES_DIR, value: /run/anabranch/certificates}
            {{- end }}
            {{- include "anabranch.prometheusEnv" . | nindent 12 }}
            {{- if include "anabranch.objectStore" . }}
            {{- include "anabranch.objectStoreEnv" . | trim | nindent 12 }}
            {{- end }}
            {{- with .Values.operator.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: admin, containerPort: 9567}
          {{- include "anabranch.probes" . | nindent 10 }}
          resources:
            {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext:
            {{- include "anabranch.containerSecurity" . | nindent 12 }}
          {{- with list (include "anabranch.prometheusMounts" .) (include "anabranch.operatorTlsMounts" . | trim) (include "anabranch.objectStoreMounts" . | trim) (include "anabranch.items" .Values.operator.extraVolumeMounts) | compact | join "\n" }}
          volumeMounts:
            {{- . | nindent 12 }}
          {{- end }}
      {{- with list (include "anabranch.prometheusVolumes" .) (include "anabranch.operatorTlsVolumes" . | trim) (include "anabranch.objectStoreVolumes" . | trim) (include "anabranch.items" .Values.operator.extraVolumes) | compact | join "\n" }}
      volumes:
        {{- . | nindent 8 }}
      {{- end }}
{{- end }}
