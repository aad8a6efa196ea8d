{{- include "anabranch.refuse" . -}}
{{- include "anabranch.refuseUnsupportedUpgrade" . -}}
{{- include "anabranch.refuseTwoOperators" . -}}
{{- include "anabranch.refuseTlsJump" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "anabranch.fullname" . }}-gateway
  namespace: {{ .Release.Namespace }}
  {{- include "anabranch.metadata" (list . "gateway") | nindent 2 }}
spec:
  {{- if not .Values.gateway.autoscaling.enabled }}
  replicas: {{ .Values.gateway.replicas }}
  {{- end }}
  strategy:
    type: RollingUpdate
    # A new pod is ready before an old one is removed.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- include "anabranch.selector" (list . "gateway") | nindent 6 }}
  template:
    metadata:
      {{- include "anabranch.podMetadata" (list . "gateway" .Values.gateway) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "anabranch.fullname" . }}-gateway
      terminationGracePeriodSeconds: {{ .Values.gateway.terminationGracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "anabranch.podSecurity" . | nindent 8 }}
      {{- if .Values.gateway.topologySpread }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          {{- /* A required spread excludes nodes without a zone, and only pool.requiredZones says that the nodes have one. */}}
          {{- if and (hasSuffix "/zone" .) $.Values.service.preferSameZone $.Values.pool.requiredZones }}
          whenUnsatisfiable: DoNotSchedule
          {{- /* A lost zone would otherwise count as an empty one, and limit each other zone to one gateway. */}}
          nodeTaintsPolicy: Honor
          {{- /* With one gateway in each zone of the pool, that limit is wanted: Kubernetes would never move a gateway back. */}}
          {{- $hasNodesOfPool := eq (include "anabranch.scheduling" (list $ $.Values.gateway)) (include "anabranch.scheduling" (list $ $.Values.pool)) }}
          {{- if and $.Values.pool.create $hasNodesOfPool (not $.Values.gateway.autoscaling.enabled) (eq (int $.Values.gateway.replicas) (int $.Values.pool.requiredZones)) }}
          minDomains: {{ $.Values.pool.requiredZones }}
          {{- end }}
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          {{- /* Otherwise the pods that a rollout is about to remove would count. */}}
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              {{- include "anabranch.selector" (list $ "gateway") | nindent 14 }}
        {{- end }}
      {{- end }}
      {{- with include "anabranch.scheduling" (list . .Values.gateway) }}
      {{- . | nindent 6 }}
      {{- end }}
      containers:
        - name: gateway
          image: {{ include "anabranch.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [anabranch]
          args:
            - gateway
            {{- if .Values.tls.only }}
            # Only for `kubectl port-forward`, whose tunnel ends inside of the pod.
            - --listen=127.0.0.1:4567
            - --console-tls-listen={{ include "anabranch.listenHost" . }}:9568
            {{- else }}
            - --listen={{ include "anabranch.listenHost" . }}:4567
            {{- end }}
            - --admin-listen={{ include "anabranch.listenHost" . }}:9567
            - --namespace={{ .Release.Namespace }}
            - --account-id={{ .Values.accountId }}
            - --region={{ .Values.region }}
            - --token-key-file=/etc/anabranch/token/key
            - --state-dir=/var/run/anabranch
            {{- if .Values.tls.secretName }}
            - --tls-listen={{ include "anabranch.listenHost" . }}:4568
            - --tls-cert=/etc/anabranch/tls/tls.crt
            - --tls-key=/etc/anabranch/tls/tls.key
            {{- end }}
            {{- if .Values.allowAnonymous }}
            - --allow-anonymous
            {{- end }}
            {{- with .Values.gateway.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - {name: ANABRANCH_LOG_FORMAT, value: {{ .Values.logFormat }}}
            {{- /* glibc keeps freed memory for each thread, so a gateway would need more of it on a node with more cores. */}}
            - {name: MALLOC_ARENA_MAX, value: "4"}
            {{- /* A put allocates many small buffers (docs/internals/adr/0013-threads-and-memory.md). */}}
            - {name: GLIBC_TUNABLES, value: "glibc.malloc.tcache_count=128:glibc.malloc.hugetlb=1"}
            - {name: ANABRANCH_GENERATE_TOKEN_KEY, value: {{ include "anabranch.fullname" . }}-token-key}
            {{- if include "anabranch.objectStore" . }}
            - {name: ANABRANCH_FOLLOW_BACKUP, value: "true"}
            {{- end }}
            {{- if .Values.gateway.channels }}
            - {name: ANABRANCH_CHANNELS, value: "true"}
            {{- end }}
            {{- if .Values.credentials.create }}
            - {name: ANABRANCH_GENERATE_CREDENTIALS, value: {{ include "anabranch.credentials" . }}}
            {{- end }}
            {{- with include "anabranch.commonMetadata" . }}
            - {name: ANABRANCH_COMMON_METADATA, value: {{ . | quote }}}
            {{- end }}
            {{- with .Values.gateway.defaultPool }}
            - {name: ANABRANCH_DEFAULT_POOL, value: {{ . | quote }}}
            {{- end }}
            - {name: ANABRANCH_DEFAULT_REPLICATION_FACTOR, value: {{ .Values.gateway.defaultReplicationFactor | quote }}}
            {{- if .Values.encryption.keysSecretName }}
            - {name: ANABRANCH_ENCRYPTION_KEYS, value: /etc/anabranch/keys/encryption-keys.yaml}
            {{- end }}
            {{- with include "anabranch.internalTlsEnv" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with .Values.gateway.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- if .Values.tls.only }}
            - {name: console, containerPort: 9568}
            {{- else }}
            - {name: kinesis, containerPort: 4567}
            {{- end }}
            {{- if .Values.tls.secretName }}
            - {name: kinesis-tls, containerPort: 4568}
            {{- end }}
            - {name: admin, containerPort: 9567}
          {{- include "anabranch.probes" . | nindent 10 }}
          lifecycle:
            # The pod receives requests until every node knows that it is terminating, so it keeps serving them.
            preStop: {sleep: {seconds: 5}}
          resources:
            {{- toYaml .Values.gateway.resources | nindent 12 }}
          securityContext:
            {{- include "anabranch.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: state, mountPath: /var/run/anabranch}
            - {name: token, mountPath: /etc/anabranch/token, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/anabranch/tls, readOnly: true}
            {{- end }}
            {{- with include "anabranch.internalTlsMount" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- if .Values.encryption.keysSecretName }}
            - {name: keys, mountPath: /etc/anabranch/keys, readOnly: true}
            {{- end }}
            {{- with .Values.gateway.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        # Cache of the custom resources and access keys, for a container that restarts while the Kubernetes API is unavailable. It
        # is in memory and is deleted with the pod.
        - name: state
          emptyDir: {medium: Memory, sizeLimit: 128Mi}
        - name: token
          secret: {secretName: {{ include "anabranch.fullname" . }}-token-key, defaultMode: 0440}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- with include "anabranch.internalTlsVolume" . }}
        {{- . | nindent 8 }}
        {{- end }}
        {{- with .Values.encryption.keysSecretName }}
        - name: keys
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.gateway.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
