---
# Source: anabranch/templates/gateway/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: gateway
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - {port: kinesis, protocol: TCP}
    - ports:
        - {port: admin, protocol: TCP}
    # A gateway that is cut off from the shard pods asks the others whether they are too.
    - ports: [{port: admin, protocol: TCP}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
    # The operator checks whether the node of a gateway is lost.
    - ports: [{port: admin, protocol: TCP}]
      from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: anabranch-system}}
          podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: operator}}
  egress:
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
    - ports: [{port: 4569, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: shard}}
    - ports: [{port: 9567, protocol: TCP}]
      to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
---
# Source: anabranch/templates/prometheus/prometheus.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: anabranch-prometheus
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: prometheus
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: prometheus
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: http, protocol: TCP}]
      from:
        - podSelector: {}
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: anabranch-system}}
          podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: operator}}
  egress:
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
    - ports: [{port: 9567, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch}}
---
# Source: anabranch/templates/gateway/disruption.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
spec:
  maxUnavailable: 1
  # Otherwise pods that are not ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: gateway
---
# Source: anabranch/templates/gateway/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
---
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-shard
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
---
# Source: anabranch/templates/gateway/token-key.yaml
apiVersion: v1
kind: Secret
metadata:
  name: anabranch-token-key
  namespace: kinesis
  # Consumers hold iterators of the streams that outlive the release, so it is kept when the release is uninstalled.
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
type: Opaque
stringData:
  key: "made-up-for-a-snapshot-made-up-for-a-snapshot"
---
# Source: anabranch/templates/installation.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-installation
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: installation
data:
  operator-namespace: anabranch-system
  shard-image: "localhost/anabranch:0.7.0"
  shard-service-account: anabranch-shard
  image-pull-policy: IfNotPresent
  image-pull-secrets: "registry"
  account-id: "111122223333"
  region: "eu-west-1"
  log-format: json
  rebalance-after: "60"
  replace-after: "600"
  network-policies: "true"
  pod-user: "65532"
  pod-listen-address: "::"
  function-resources: "{\"requests\":{\"cpu\":\"100m\"}}"
  shard-resources: "{\"requests\":{\"cpu\":\"100m\",\"memory\":\"256Mi\"}}"
  encryption-keys-secret: "record-keys"
  internal-tls-secret: "between-pods"
  internal-tls-mode: Strict
  internal-tls-name: "shard.anabranch"
  prometheus-service: anabranch-prometheus
---
# Source: anabranch/templates/prometheus/prometheus.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-prometheus
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: prometheus
data:
  prometheus.yml: |
    global:
      scrape_interval: 5s
      scrape_timeout: 5s
      evaluation_interval: 15s
    rule_files: [/etc/prometheus/rules.yml]
    scrape_configs:
      - job_name: anabranch
        # The series of the operator have a namespace label of their own.
        honor_labels: true
        dns_sd_configs:
          - type: A
            port: 9567
            refresh_interval: 5s
            names:
              - anabranch-gateway-metrics.kinesis.svc
              - anabranch-shard-metrics.kinesis.svc
          - type: AAAA
            port: 9567
            refresh_interval: 5s
            names:
              - anabranch-gateway-metrics.kinesis.svc
              - anabranch-shard-metrics.kinesis.svc
        relabel_configs:
          - {target_label: namespace, replacement: kinesis}
  rules.yml: |
    groups:
      # The labels cluster and namespace identify an installation, so every aggregation and every join keeps both.
      #
      # A rate has a short range, so that one burst does not outlast the `for` of its alert. With a scrape every minute, such a range can
      # lack a second sample. Then `or irate(x[4m]) and x` takes the last two scrapes, unless the series has ended.
      - name: anabranch.recording
        rules:
          - record: stream:anabranch_incoming_bytes:rate1m
            expr: |
              sum by (cluster, namespace, stream) (
                rate(anabranch_stream_incoming_bytes_total[1m])
                  or irate(anabranch_stream_incoming_bytes_total[4m]) and anabranch_stream_incoming_bytes_total
              )
          - record: stream:anabranch_incoming_records:rate1m
            expr: |
              sum by (cluster, namespace, stream) (
                rate(anabranch_stream_incoming_records_total[1m])
                  or irate(anabranch_stream_incoming_records_total[4m]) and anabranch_stream_incoming_records_total
              )
          - record: stream:anabranch_write_throttled_records:rate1m
            expr: |
              sum by (cluster, namespace, stream) (
                rate(anabranch_stream_write_throttled_records_total[1m])
                  or irate(anabranch_stream_write_throttled_records_total[4m]) and anabranch_stream_write_throttled_records_total
              )
          - record: stream:anabranch_write_throttled_records:ratio1m
            expr: |
              stream:anabranch_write_throttled_records:rate1m
                / (stream:anabranch_write_throttled_records:rate1m + stream:anabranch_incoming_records:rate1m > 0)
          - record: stream:anabranch_iterator_age_seconds:p99
            expr: histogram_quantile(0.99, sum by (cluster, namespace, stream, le) (rate(anabranch_stream_iterator_age_seconds_bucket[5m])))
          # It refers to itself, so that it stays at 0 after the last operator is gone, for as long as the namespace has a gateway.
          - record: namespace:anabranch_operator_reconciles:increase3m
            expr: |
              sum by (cluster, namespace) (increase(anabranch_operator_reconciles_total[3m]))
                or 0 * max by (cluster, namespace) (anabranch_operator_is_leader)
                or 0 * namespace:anabranch_operator_reconciles:increase3m
                  and on (cluster, namespace) last_over_time(anabranch_gateway_subscriptions[4m])

      - name: anabranch.alerts
        rules:
          - alert: AnabranchThrottling
            expr: stream:anabranch_write_throttled_records:ratio1m > 0.01
            for: 2m
            labels: {severity: warning}
            annotations:
              summary: 'Stream {{ $labels.stream }} throttles {{ $value | humanizePercentage }} of its records'
              runbook: docs/runbooks/throttling.md
              console: '/console/streams/{{ $labels.stream }}'
          - alert: AnabranchOverloaded
            expr: |
              sum by (cluster, namespace, pod, instance, cause) (
                rate(anabranch_overload_throttled_records_total[1m])
                  or irate(anabranch_overload_throttled_records_total[4m]) and anabranch_overload_throttled_records_total
              ) > 0
              or sum by (cluster, namespace, pod, instance, cause) (
                rate(anabranch_overload_throttled_requests_total[1m])
                  or irate(anabranch_overload_throttled_requests_total[4m]) and anabranch_overload_throttled_requests_total
              ) > 0
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: '{{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} is overloaded, and throttles requests ({{ $labels.cause }})'
              runbook: docs/runbooks/overloaded.md
          - alert: AnabranchIteratorAge
            expr: stream:anabranch_iterator_age_seconds:p99 > 300
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Consumers of stream {{ $labels.stream }} are {{ $value | humanizeDuration }} behind'
              runbook: docs/runbooks/iterator-age.md
              console: '/console/streams/{{ $labels.stream }}/consumers'
          # The records of a pipe or channel wait for their batch on purpose.
          - alert: AnabranchConsumerLag
            expr: |
              max by (cluster, namespace, stream, consumer) (anabranch_consumer_lag_seconds) > 300
              unless max by (cluster, namespace, stream, consumer) (anabranch_consumer_lag_seconds)
                <= on (cluster, namespace, consumer) group_left ()
                (300 + max by (cluster, namespace, consumer) (label_replace(anabranch_pipe_batch_window_seconds, "consumer", "$1", "pipe", "(.+)")))
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} is {{ $value | humanizeDuration }} behind'
              runbook: docs/runbooks/consumer-lag.md
              console: '/console/streams/{{ $labels.stream }}/consumers'
          - alert: AnabranchConsumerLagUnknown
            expr: max by (cluster, namespace, stream, consumer) (anabranch_consumer_lag_unknown_shards) > 0
            for: 30m
            labels: {severity: warning}
            annotations:
              summary: 'The lag of consumer {{ $labels.consumer }} is unknown in {{ $value }} of its shards'
              runbook: docs/runbooks/consumer-lag-unknown.md
              console: '/console/{{ with $labels.stream }}streams/{{ . }}/consumers{{ end }}'
          # With a retention below eight hours, it waits until half of the retention has passed.
          - alert: AnabranchRecordsExpire
            expr: |
              min by (cluster, namespace, stream, consumer) (anabranch_consumer_expiry_seconds) < 4 * 3600
              unless min by (cluster, namespace, stream, consumer) (anabranch_consumer_expiry_seconds)
                > max by (cluster, namespace, stream, consumer) (anabranch_consumer_lag_seconds)
            for: 1m
            labels: {severity: critical}
            annotations:
              summary: 'Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} loses its oldest records in {{ $value | humanizeDuration }}'
              runbook: docs/runbooks/records-expire.md
              console: '/console/streams/{{ $labels.stream }}/consumers'
          - alert: AnabranchPipeNotReady
            expr: min by (cluster, namespace, pipe) (anabranch_pipe_ready) == 0
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Pipe {{ $labels.pipe }} does not process its records: kubectl get pipe {{ $labels.pipe }} shows why'
              runbook: docs/runbooks/pipe-not-ready.md
              console: '/console/pipes'
          # The second part finds a series that begins above 0, which has no increase.
          - alert: AnabranchPipeDeadLetters
            expr: |
              sum by (cluster, namespace, pipe) (increase(anabranch_pipe_records_given_up_total[15m])) > 0
              or sum by (cluster, namespace, pipe) (anabranch_pipe_records_given_up_total unless anabranch_pipe_records_given_up_total offset 15m) > 0
              or max by (cluster, namespace, pipe) (anabranch_pipe_dead_letters) > 0
            labels: {severity: warning}
            annotations:
              summary: 'Pipe {{ $labels.pipe }} has dead-lettered or discarded records'
              runbook: docs/runbooks/pipe-dead-letters.md
              console: '/console/pipes'
          - alert: AnabranchPipeRecordsExpired
            expr: |
              sum by (cluster, namespace, pipe) (increase(anabranch_pipe_records_expired_total[1h])) > 0
              or sum by (cluster, namespace, pipe) (anabranch_pipe_records_expired_total unless anabranch_pipe_records_expired_total offset 1h) > 0
            labels: {severity: warning}
            annotations:
              summary: 'Records expired or were purged before pipe {{ $labels.pipe }} read them'
              runbook: docs/runbooks/pipe-records-expired.md
              console: '/console/pipes'
          - alert: AnabranchMirrorLag
            expr: max by (cluster, namespace, stream, pipe) (anabranch_mirror_lag_seconds) > 300
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Mirror {{ $labels.pipe }} is {{ $value | humanizeDuration }} behind its source'
              runbook: docs/runbooks/mirror-lag.md
              console: '/console/pipes'
          - alert: AnabranchMirrorPositions
            # A mirror that does not reach its source has an alert of its own.
            expr: |
              (
                max by (cluster, namespace, stream, pipe) (anabranch_mirror_positions_age_seconds) > 60
                or max by (cluster, namespace, stream, pipe) (anabranch_mirror_unknown_positions) > 0
              )
              unless max by (cluster, namespace, stream, pipe) (anabranch_mirror_lag_seconds) > 60
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Mirror {{ $labels.pipe }} has old or unknown positions of consumers, so a failover would repeat records'
              runbook: docs/runbooks/mirror-positions.md
              console: '/console/pipes'
          - alert: AnabranchQueueLimitReached
            expr: max by (cluster, namespace, stream, queue) (anabranch_queue_limit_reached) == 1
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Queue {{ $labels.queue }} of stream {{ $labels.stream }} has reached a limit, and holds back records'
              runbook: docs/runbooks/queue-limit-reached.md
          - alert: AnabranchQueueDeadLetters
            expr: |
              max by (cluster, namespace, stream, queue) (anabranch_queue_dead_letter_visible_records + anabranch_queue_dead_letter_in_flight_records) > 0
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Queue {{ $labels.queue }} of stream {{ $labels.stream }} has dead letters'
              runbook: docs/runbooks/queue-dead-letters.md
          # With a retention below eight hours, it waits until half of the retention has passed. The age leaves out dead letters.
          - alert: AnabranchQueueBacklogExpiring
            expr: |
              min by (cluster, namespace, stream, queue) (anabranch_queue_expiry_seconds) < 4 * 3600
              unless (
                min by (cluster, namespace, stream, queue) (anabranch_queue_expiry_seconds)
                  > max by (cluster, namespace, stream, queue) (anabranch_queue_oldest_record_age_seconds)
                unless max by (cluster, namespace, stream, queue) (
                  anabranch_queue_dead_letter_visible_records + anabranch_queue_dead_letter_in_flight_records
                ) > 0
              )
            for: 1m
            labels: {severity: critical}
            annotations:
              summary: 'Queue {{ $labels.queue }} of stream {{ $labels.stream }} loses its oldest records in {{ $value | humanizeDuration }}'
              runbook: docs/runbooks/queue-backlog-expiring.md
          # The count is stored with the queue, so another operator continues it. It has gaps while it is unknown.
          - alert: AnabranchQueueRecordsExpired
            expr: |
              max by (cluster, namespace, stream, queue) (anabranch_queue_expired_records)
                > min by (cluster, namespace, stream, queue) (min_over_time(anabranch_queue_expired_records[1h]))
            labels: {severity: warning}
            annotations:
              summary: 'Records of queue {{ $labels.queue }} expired before their acknowledgement'
              runbook: docs/runbooks/queue-records-expired.md
          - alert: AnabranchHotKey
            expr: max by (cluster, namespace, stream) (anabranch_autoscaler_hot_keys) > 0
            for: 2m
            labels: {severity: warning}
            annotations:
              summary: 'One partition key of stream {{ $labels.stream }} exceeds the limit of a shard'
              runbook: docs/runbooks/hot-key.md
              console: '/console/streams/{{ $labels.stream }}'
          - alert: AnabranchScalingLimited
            expr: max by (cluster, namespace, stream) (anabranch_autoscaler_limited) > 0
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Stream {{ $labels.stream }} needs more shards than its limits allow'
              runbook: docs/runbooks/scaling-limited.md
              console: '/console/streams/{{ $labels.stream }}/autoscaler'
          - alert: AnabranchPrometheusUnavailable
            expr: increase(anabranch_autoscaler_prometheus_failures_total[5m]) > 10
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'The autoscaler misses metrics in Prometheus and reads them from the pods'
              runbook: docs/runbooks/prometheus-unavailable.md
          - alert: AnabranchLoadUnknown
            expr: sum by (cluster, namespace) (max by (cluster, namespace, stream) (anabranch_autoscaler_unmeasured_shards)) > 0
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'The autoscaler does not know the load of {{ $value }} of its shards'
              runbook: docs/runbooks/load-unknown.md
          - alert: AnabranchStorageLow
            expr: max by (cluster, namespace, pod, instance) (anabranch_store_low) > 0
            for: 1m
            labels: {severity: critical}
            annotations:
              summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} is full, and takes no records'
              description: >-
                {{ $of := printf "{namespace=%q,pod=%q,instance=%q}" $labels.namespace $labels.pod $labels.instance -}}
                {{ range query (print "anabranch_store_room_bytes" $of) }}{{ humanize1024 .Value }}B are free for records. {{ end -}}
                {{ range query (print "anabranch_store_full_in_seconds" $of " < Inf") }}It is full in {{ humanizeDuration .Value }}. {{ end -}}
                {{ range query (print "sort_desc(anabranch_store_stream_bytes" $of ")") }}{{ .Labels.stream }} uses {{ humanize1024 .Value }}B. {{ end -}}
                "anabranch streams purge STREAM --before 1h" frees space.
              runbook: docs/runbooks/storage-low.md
          - alert: AnabranchDiskCorruption
            expr: max by (cluster, namespace, pod, instance) (anabranch_store_damaged_entries) > 0
            labels: {severity: critical}
            annotations:
              summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} returns corrupt data'
              runbook: docs/runbooks/disk-corruption.md
          - alert: AnabranchClockWrong
            expr: max by (cluster, namespace, pod, instance) (anabranch_clock_doubt_seconds{reason!="stopped"}) > 0
            for: 2m
            labels: {severity: warning}
            annotations:
              summary: 'The clock of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} has jumped, or differs from the others'
              runbook: docs/runbooks/clock-wrong.md
          - alert: AnabranchPutsFailing
            expr: |
              sum by (cluster, namespace, stream) (
                rate(anabranch_stream_put_failed_records_total[2m])
                  or irate(anabranch_stream_put_failed_records_total[4m]) and anabranch_stream_put_failed_records_total
              ) > 0
            for: 2m
            labels: {severity: critical}
            annotations:
              summary: 'Puts to stream {{ $labels.stream }} fail with a server error'
              runbook: docs/runbooks/puts-failing.md
              console: '/console/streams/{{ $labels.stream }}'
          - alert: AnabranchUnderReplicated
            expr: max by (cluster, namespace, stream) (anabranch_operator_shards_under_replicated) > 0
            for: 10m
            labels: {severity: warning}
            annotations:
              summary: 'Stream {{ $labels.stream }} has too few caught-up replicas in {{ $value }} of its shards'
              runbook: docs/runbooks/under-replicated.md
              console: '/console/pods'
          - alert: AnabranchLinkBroken
            expr: max by (cluster, namespace) (anabranch_operator_broken_links) > 0
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'Some pods of the namespace {{ $labels.namespace }} cannot reach a shard pod that runs'
              runbook: docs/runbooks/link-broken.md
              console: '/console/pods'
          - alert: AnabranchWatchFailing
            expr: max by (cluster, namespace, pod, instance) (anabranch_kubernetes_watch_stale_seconds) > 0
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: '{{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} receives no changes from the Kubernetes API'
              runbook: docs/runbooks/watch-failing.md
          - alert: AnabranchShardsExposed
            expr: max by (cluster, namespace, pool) (anabranch_operator_shards_exposed) > 0
            for: 2m
            labels: {severity: warning}
            annotations:
              summary: '{{ $value }} shards of pool {{ $labels.pool }} would lose their majority with one zone'
              runbook: docs/runbooks/shards-exposed.md
              console: '/console/pods'
          - alert: AnabranchNoMajority
            expr: max by (cluster, namespace, stream) (anabranch_operator_shards_unavailable) > 0
            for: 2m
            labels: {severity: critical}
            annotations:
              summary: 'Stream {{ $labels.stream }} has no majority in {{ $value }} of its shards, so puts fail'
              runbook: docs/runbooks/no-majority.md
              console: '/console/pods'
          - alert: AnabranchDataLost
            expr: max by (cluster, namespace, stream) (anabranch_operator_shards_lost) > 0
            labels: {severity: critical}
            annotations:
              summary: 'Stream {{ $labels.stream }} has lost most or all replicas of {{ $value }} of its shards'
              runbook: docs/runbooks/data-lost.md
              console: '/console/pods'
          - alert: AnabranchOperatorDown
            expr: namespace:anabranch_operator_reconciles:increase3m == 0
            for: 3m
            labels: {severity: critical}
            annotations:
              summary: 'No operator reconciles the namespace {{ $labels.namespace }}, so conditions and replication alerts are outdated'
              runbook: docs/runbooks/operator-down.md
          - alert: AnabranchNotReconciled
            expr: max by (cluster, namespace) (anabranch_operator_objects_not_reconciled) > 0
            for: 15m
            labels: {severity: warning}
            annotations:
              summary: 'The operator does not apply the spec of some streams or pools in the namespace {{ $labels.namespace }}'
              runbook: docs/runbooks/not-reconciled.md
          - alert: AnabranchWorkerDown
            expr: |
              (count by (cluster, namespace) (anabranch_worker_pipes)
                or 0 * (max by (cluster, namespace) (anabranch_operator_pipes) > 0)) == 0
            for: 5m
            labels: {severity: critical}
            annotations:
              summary: 'No worker runs the pipes of the namespace {{ $labels.namespace }}'
              runbook: docs/runbooks/worker-down.md
              console: '/console/pipes'
          # A disk grows steadily until the retention period is over, so the trend counts only in its last 30 %. The clamp is the reserve.
          # In the last fifth, the stream that fills it is about to be throttled.
          - alert: AnabranchDiskFilling
            expr: |
              max by (cluster, namespace, pod, instance) (
                (predict_linear(anabranch_store_free_bytes[1h], 4 * 3600)
                  < bool clamp(0.05 * (anabranch_store_free_bytes + anabranch_store_disk_bytes), 2 ^ 28, 2 ^ 30))
                * (anabranch_store_free_bytes / (anabranch_store_free_bytes + anabranch_store_disk_bytes) < bool 0.3)
              ) > 0
              or max by (cluster, namespace, pod, instance) (anabranch_store_room_bytes < bool anabranch_store_disk_bytes / 4) > 0
            for: 1m
            labels: {severity: warning}
            annotations:
              summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} is running out of space'
              description: >-
                {{ $of := printf "{namespace=%q,pod=%q,instance=%q}" $labels.namespace $labels.pod $labels.instance -}}
                {{ range query (print "anabranch_store_room_bytes" $of) }}{{ humanize1024 .Value }}B are free for records. {{ end -}}
                {{ range query (print "anabranch_store_full_in_seconds" $of " < Inf") }}It is full in {{ humanizeDuration .Value }}. {{ end -}}
                {{ range query (print "sort_desc(anabranch_store_stream_bytes" $of ")") }}{{ .Labels.stream }} uses {{ humanize1024 .Value }}B. {{ end -}}
                "anabranch streams purge STREAM --before 1h" frees space.
              runbook: docs/runbooks/disk-filling.md
          # Longer than the longest backupInterval of the chart. The time is 0 until there is a point. One in the future proves nothing.
          - alert: AnabranchBackupBehind
            expr: |
              max by (cluster, namespace) (abs(time() - anabranch_backup_last_complete_point_timestamp_seconds)) > 120
                or max by (cluster, namespace) (anabranch_backup_damaged) == 1
            for: 5m
            labels: {severity: critical}
            annotations:
              summary: 'The bucket has no recent and complete restore point{{ with $labels.namespace }} of the namespace {{ . }}{{ end }}'
              runbook: docs/runbooks/backup-behind.md
          # The first check is reported after two rounds.
          - alert: AnabranchBackupUnchecked
            expr: max by (cluster, namespace) (anabranch_backup_unchecked) == 1
            for: 15m
            labels: {severity: warning}
            annotations:
              summary: 'The backup{{ with $labels.namespace }} of the namespace {{ . }}{{ end }} is not checked for lost objects'
              runbook: docs/runbooks/bucket-failing.md
          # A shard that fails is tried again every 30 seconds.
          - alert: AnabranchTieringFailing
            expr: sum by (cluster, namespace, pod, instance) (increase(anabranch_tier_failures_total[4m])) > 0
            for: 15m
            labels: {severity: warning}
            annotations:
              summary: '{{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} cannot move records to the bucket'
              runbook: docs/runbooks/bucket-failing.md
          # A restore or a drill stops deletions for an hour, and they are tried hourly.
          - alert: AnabranchBucketGrowing
            expr: max by (cluster, namespace) (anabranch_backup_collection_failing) == 1
            for: 3h
            labels: {severity: warning}
            annotations:
              summary: 'Old objects{{ with $labels.namespace }} of the namespace {{ . }}{{ end }} are not deleted from the bucket'
              runbook: docs/runbooks/bucket-failing.md
          # Automatic renewal usually begins when a third of the lifetime is left.
          - alert: AnabranchCertificateExpiring
            expr: |
              min by (cluster, namespace, certificate) (
                anabranch_certificate_expiry_timestamp_seconds - time()
                  < (anabranch_certificate_expiry_timestamp_seconds - anabranch_certificate_start_timestamp_seconds) / 6
              ) < 14 * 86400
            for: 5m
            labels: {severity: warning}
            annotations:
              summary: 'The {{ $labels.certificate }} certificate {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}'
              runbook: docs/runbooks/certificate-expiring.md
---
# Source: anabranch/templates/gateway/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, streamconsumers, queues]
    verbs: [get, list, watch, create, patch, update, delete]
  # The pipes of channels. The admission policy allows a gateway no other targets.
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [list, watch, create, update, delete]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/status]
    verbs: [patch]
  - apiGroups: [anabranch.dev]
    resources: [reshards]
    verbs: [get, list, watch, create]
  - apiGroups: [anabranch.dev]
    resources: [shards]
    verbs: [get, list, watch]
  # Account settings (UpdateAccountSettings).
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [anabranch-account]
    verbs: [get, list, watch, patch]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  # The schemas that streams name in spec.format.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get]
  # Addresses of shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # Whether an operator runs, for the status.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [anabranch-operator]
    verbs: [get, list, watch]
  # Access keys. RBAC cannot restrict this to Secrets with a label, so do not store other Secrets in this namespace.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch]
  # The keys that the first gateway generates.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [anabranch-token-key]
    verbs: [patch]
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
rules:
  # The spec of users: read it, and write finalizers.
  - apiGroups: [anabranch.dev]
    resources: [datastreams, streamconsumers]
    verbs: [get, list, watch, patch, update]
  - apiGroups: [anabranch.dev]
    resources: [queues]
    verbs: [get, list, watch]
  # The pool and shards of a stream, and reshards after a change of spec.shards.
  - apiGroups: [anabranch.dev]
    resources: [shardpools, shards, reshards]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/status, shardpools/status, shards/status, reshards/status, streamconsumers/status, queues/status]
    verbs: [get, patch, update]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/finalizers, shardpools/finalizers, shards/finalizers, reshards/finalizers, streamconsumers/finalizers]
    verbs: [update]
  # Pipes, and the pods of their functions.
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [get, list, watch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/status]
    verbs: [patch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/finalizers]
    verbs: [update]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, create, patch, delete]
  # Events. Only an event says why a StatefulSet cannot create a pod.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list, create, patch]
  # Shard pods and their Services, NetworkPolicies and disruption budgets.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch, update, delete]
  # Expansion and labels of volumes. The operator deletes a claim only after a move has emptied its volume.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  # Nodes and zones of shard pods, lost pods, rollouts, and pods of functions that crash.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, delete]
  # Addresses of shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, update, delete]
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator-leader
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch, update]
---
# Source: anabranch/templates/operator/rbac.yaml
# The certificate for TLS between pods. An operator in this namespace mounts it, unless it issues it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator-certificate
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["between-pods"]
    verbs: [get]
---
# Source: anabranch/templates/operator/removal-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator-removal
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams]
    verbs: [list, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [deletecollection]
  # Whether the namespace, the release or the operator is being deleted.
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: ["kinesis"]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [anabranch-installation]
    verbs: [get]
---
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-shard
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, shards, reshards, streamconsumers]
    verbs: [get, list, watch]
  # Addresses of the other shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
# Source: anabranch/templates/gateway/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-gateway
subjects:
  - kind: ServiceAccount
    name: anabranch-gateway
    namespace: kinesis
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator
subjects:
  - kind: ServiceAccount
    name: anabranch-operator
    namespace: anabranch-system
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-operator-leader
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator-leader
subjects:
  - kind: ServiceAccount
    name: anabranch-operator
    namespace: anabranch-system
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-operator-certificate
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator-certificate
subjects:
  - kind: ServiceAccount
    name: anabranch-operator
    namespace: anabranch-system
---
# Source: anabranch/templates/operator/removal-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-operator-removal
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator-removal
subjects:
  - kind: ServiceAccount
    name: anabranch-operator
    namespace: anabranch-system
---
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-shard
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-shard
subjects:
  - kind: ServiceAccount
    name: anabranch-shard
    namespace: kinesis
---
# Source: anabranch/templates/gateway/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: anabranch
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
  ports:
    - name: kinesis
      port: 80
      targetPort: kinesis
      protocol: TCP
      appProtocol: http
---
# Source: anabranch/templates/prometheus/prometheus.yaml
apiVersion: v1
kind: Service
metadata:
  name: anabranch-gateway-metrics
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: prometheus
spec:
  # Headless Services, so that Prometheus finds the pods without permissions for the Kubernetes API.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
  ports:
    - {name: admin, port: 9567}
---
# Source: anabranch/templates/prometheus/prometheus.yaml
apiVersion: v1
kind: Service
metadata:
  name: anabranch-shard-metrics
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: prometheus
spec:
  # Headless Services, so that Prometheus finds the pods without permissions for the Kubernetes API.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/component: shard
  ports:
    - {name: admin, port: 9567}
---
# Source: anabranch/templates/prometheus/prometheus.yaml
apiVersion: v1
kind: Service
metadata:
  name: anabranch-prometheus
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: prometheus
spec:
  selector:
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: prometheus
  ports:
    - {name: http, port: 9090, targetPort: http}
---
# Source: anabranch/templates/gateway/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
spec:
  replicas: 2
  strategy:
    type: RollingUpdate
    # A new pod is ready before an old one is removed.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/part-of: anabranch
    spec:
      serviceAccountName: anabranch-gateway
      terminationGracePeriodSeconds: 30
      imagePullSecrets:
        - name: registry
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
      containers:
        - name: gateway
          image: localhost/anabranch:0.7.0
          imagePullPolicy: IfNotPresent
          command: [anabranch]
          args:
            - gateway
            - --listen=[::]:4567
            - --admin-listen=[::]:9567
            - --namespace=kinesis
            - --account-id=111122223333
            - --region=eu-west-1
            - --token-key-file=/etc/anabranch/token/key
            - --state-dir=/var/run/anabranch
          env:
            - {name: ANABRANCH_LOG_FORMAT, value: json}
            - {name: MALLOC_ARENA_MAX, value: "4"}
            - {name: GLIBC_TUNABLES, value: "glibc.malloc.tcache_count=128:glibc.malloc.hugetlb=1"}
            - {name: ANABRANCH_GENERATE_TOKEN_KEY, value: anabranch-token-key}
            - {name: ANABRANCH_CHANNELS, value: "true"}
            - {name: ANABRANCH_DEFAULT_POOL, value: "shared"}
            - {name: ANABRANCH_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: ANABRANCH_ENCRYPTION_KEYS, value: /etc/anabranch/keys/encryption-keys.yaml}
            - {name: ANABRANCH_INTERNAL_TLS_DIR, value: /etc/anabranch/internal-tls}
            - {name: ANABRANCH_INTERNAL_TLS_MODE, value: Strict}
            - {name: ANABRANCH_INTERNAL_TLS_NAME, value: "shard.anabranch"}
          ports:
            - {name: kinesis, containerPort: 4567}
            - {name: admin, containerPort: 9567}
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
          lifecycle:
            # The pod receives requests until every node knows that it is terminating, so it keeps serving them.
            preStop: {sleep: {seconds: 5}}
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: state, mountPath: /var/run/anabranch}
            - {name: token, mountPath: /etc/anabranch/token, readOnly: true}
            - {name: internal-tls, mountPath: /etc/anabranch/internal-tls, readOnly: true}
            - {name: keys, mountPath: /etc/anabranch/keys, readOnly: true}
      volumes:
        # Cache of the custom resources and access keys, for a container that restarts while the Kubernetes API is unavailable. It
        # is in memory and is deleted with the pod.
        - name: state
          emptyDir: {medium: Memory, sizeLimit: 128Mi}
        - name: token
          secret: {secretName: anabranch-token-key, defaultMode: 0440}
        - name: internal-tls
          secret:
            secretName: "between-pods"
            defaultMode: 0440
        - name: keys
          secret: {secretName: record-keys, defaultMode: 0440}
---
# Source: anabranch/templates/prometheus/prometheus.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: anabranch-prometheus
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: prometheus
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: prometheus
  template:
    metadata:
      labels:
        app.kubernetes.io/component: prometheus
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/part-of: anabranch
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: data
        checksum/config: ac10c68fcb2889efefbefb0e6a37b15a9a849089665f82f1fe5484e9c31fe7ac
    spec:
      automountServiceAccountToken: false
      imagePullSecrets:
        - name: registry
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: prometheus
          image: prom/prometheus:v3.5.0
          imagePullPolicy: IfNotPresent
          args:
            - --config.file=/etc/prometheus/prometheus.yml
            - --storage.tsdb.path=/prometheus
            - --storage.tsdb.retention.time=6h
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
            limits:
              memory: 1536Mi
            requests:
              cpu: 50m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: config, mountPath: /etc/prometheus}
            - {name: data, mountPath: /prometheus}
      volumes:
        - {name: config, configMap: {name: anabranch-prometheus}}
        - {name: data, emptyDir: {sizeLimit: 20Gi}}
---
# Source: anabranch/templates/zz-notes.yaml
# anabranch 0.7.0 is installed in namespace kinesis with account 111122223333, region eu-west-1.
#
# 1. Create a stream:
#
# kubectl apply -n kinesis -f - <<'END'
# apiVersion: anabranch.dev/v1alpha1
# kind: DataStream
# metadata: {name: clicks}
# spec:
#   shards: 4
#   pool: shared
# END
# kubectl wait -n kinesis --for=condition=Ready --timeout=120s datastream/clicks
#
# 2. Put a record from your machine:
#
# kubectl port-forward -n kinesis service/anabranch 4567:80 &
# export AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…
# export AWS_REGION=eu-west-1 AWS_DEFAULT_REGION=eu-west-1 AWS_ENDPOINT_URL_KINESIS=http://127.0.0.1:4567
# printf hello | aws kinesis put-record --stream-name clicks --partition-key me --data fileb:///dev/stdin
#
# 3. In pods, only set the endpoint URL:
#
# AWS_ENDPOINT_URL_KINESIS=http://anabranch.kinesis.svc
#
# Show and test the installation:
#
# kubectl get datastreams,shards,reshards,shardpools -n kinesis
# kubectl explain datastream.spec
# helm test -n kinesis anabranch
#
# The operator in namespace anabranch-system manages this namespace. Check that it does:
#
# kubectl get lease -n kinesis anabranch-operator    (HOLDER is anabranch-system/anabranch-operator)
# kubectl describe configmap -n kinesis anabranch-installation
#
# There is no access key, because credentials.create is false. Create one before you send requests:
#
# kubectl create secret generic -n kinesis my-key --from-literal=accessKeyId=MYKEY0000000000001 --from-literal=secretAccessKey="$(openssl rand -base64 30)"
# kubectl label secret -n kinesis my-key anabranch.dev/credentials=true
#
# To run pipes, set worker.credentialsSecretName to the name of that Secret.
#
# WARNING: Any user who may create a Pipe can read every Secret and stream of the namespace. Set worker.admissionPolicy to true.
#
# Clients connect without TLS. For production, set tls.secretName to a Secret of type kubernetes.io/tls.
#
---
# Source: anabranch/templates/pool.yaml
apiVersion: anabranch.dev/v1alpha1
kind: ShardPool
metadata:
  name: shared
  namespace: kinesis
  # Its pods store records, so it is kept when the release is uninstalled.
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
spec:
  minReplicas: 3
  maxReplicas: 10
  shardsPerPod: 100
  storage:
    size: 10Gi
  resources:
    limits:
      memory: 1Gi
    requests:
      cpu: 100m
      memory: 256Mi
  topologySpread: Preferred
