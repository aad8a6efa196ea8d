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
