{{- if .Values.prometheus.install }}
{{- /* A small Prometheus for the autoscaler: one pod with an emptyDir. If the cluster has a Prometheus, set prometheus.url instead. */ -}}
{{- $name := printf "%s-prometheus" (include "anabranch.fullname" .) -}}
{{- $components := list "gateway" "shard" -}}
{{- if include "anabranch.hasWorker" . }}{{ $components = append $components "worker" }}{{ end -}}
{{- if .Values.operator.enabled }}{{ $components = append $components "operator" }}{{ end -}}
{{- range $component := $components }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.fullname" $ }}-{{ $component }}-metrics
  namespace: {{ $.Release.Namespace }}
  {{- include "anabranch.metadata" (list $ "prometheus") | nindent 2 }}
spec:
  # Headless Services, so that Prometheus finds the pods without permissions for the Kubernetes API.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- if eq $component "shard" }}
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/component: shard
    {{- else }}
    {{- include "anabranch.selector" (list $ $component) | nindent 4 }}
    {{- end }}
  ports:
    - {name: admin, port: 9567}
---
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "prometheus") | nindent 2 }}
data:
  prometheus.yml: |
    global:
      scrape_interval: {{ .Values.prometheus.scrapeInterval }}
      scrape_timeout: {{ .Values.prometheus.scrapeInterval }}
      evaluation_interval: 15s
    rule_files: [/etc/prometheus/rules.yml]
    scrape_configs:
      - job_name: anabranch
        # The series of the operator have a namespace label of their own.
        honor_labels: true
        dns_sd_configs:
          {{- range $type := list "A" "AAAA" }}
          - type: {{ $type }}
            port: 9567
            refresh_interval: 5s
            names:
              {{- range $component := $components }}
              - {{ include "anabranch.fullname" $ }}-{{ $component }}-metrics.{{ $.Release.Namespace }}.svc
              {{- end }}
          {{- end }}
        relabel_configs:
          - {target_label: namespace, replacement: {{ .Release.Namespace }}}
  rules.yml: |
    {{- .Files.Get "rules/anabranch.yaml" | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "prometheus") | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "anabranch.selector" (list . "prometheus") | nindent 6 }}
  template:
    metadata:
      {{- /* This ends with annotations, because the pod has an emptyDir. */}}
      {{- include "anabranch.podMetadata" (list . "prometheus" .Values.prometheus) | nindent 6 }}
        checksum/config: {{ printf "%s %s" .Values.prometheus.scrapeInterval (.Files.Get "rules/anabranch.yaml") | sha256sum }}
    spec:
      automountServiceAccountToken: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "anabranch.podSecurity" . | nindent 8 }}
      {{- with include "anabranch.scheduling" (list . .Values.prometheus) }}
      {{- . | nindent 6 }}
      {{- end }}
      containers:
        - name: prometheus
          image: {{ .Values.prometheus.image }}
          imagePullPolicy: {{ .Values.prometheus.imagePullPolicy }}
          args:
            - --config.file=/etc/prometheus/prometheus.yml
            - --storage.tsdb.path=/prometheus
            - --storage.tsdb.retention.time={{ .Values.prometheus.retention }}
          ports:
            - {name: http, containerPort: 9090}
          readinessProbe:
            httpGet: {path: /-/ready, port: http}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /-/healthy, port: http}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            {{- toYaml .Values.prometheus.resources | nindent 12 }}
          securityContext:
            {{- include "anabranch.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/prometheus}
            - {name: data, mountPath: /prometheus}
      volumes:
        - {name: config, configMap: {name: {{ $name }}}}
        {{- /* The write-ahead log of 10,000 busy shards grows by gigabytes an hour. */}}
        - {name: data, emptyDir: {sizeLimit: 20Gi}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "prometheus") | nindent 2 }}
spec:
  selector:
    {{- include "anabranch.selector" (list . "prometheus") | nindent 4 }}
  ports:
    - {name: http, port: 9090, targetPort: http}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "prometheus") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "anabranch.selector" (list . "prometheus") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: http, protocol: TCP}]
      from:
        - podSelector: {}
        {{- if not .Values.operator.enabled }}
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ include "anabranch.operatorNamespace" . }}}}
          podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: operator}}
        {{- end }}
        {{- with .Values.networkPolicy.monitoring }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  egress:
    {{- include "anabranch.egress" . | nindent 4 }}
    - ports: [{port: 9567, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch}}
{{- end }}
{{- end }}
