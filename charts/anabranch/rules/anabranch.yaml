groups:
  - name: anabranch.recording
    rules:
      - record: stream:anabranch_incoming_bytes:rate1m
        expr: sum by (namespace, stream) (rate(anabranch_stream_incoming_bytes_total[1m]))
      - record: stream:anabranch_write_throttled_records:ratio1m
        expr: |
          sum by (namespace, stream) (rate(anabranch_stream_write_throttled_records_total[1m]))
            / (sum by (namespace, stream) (rate(anabranch_stream_write_throttled_records_total[1m]))
               + sum by (namespace, stream) (rate(anabranch_stream_incoming_records_total[1m])) > 0)
      - record: stream:anabranch_iterator_age_seconds:p99
        expr: histogram_quantile(0.99, sum by (namespace, stream, le) (rate(anabranch_stream_iterator_age_seconds_bucket[5m])))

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
      - alert: AnabranchIteratorAge
        expr: stream:anabranch_iterator_age_seconds:p99 > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Consumers of stream {{ $labels.stream }} are {{ $value | humanizeDuration }} behind'
          runbook: docs/runbooks/iterator-age.md
          console: '/console/streams/{{ $labels.stream }}/consumers'
      - alert: AnabranchConsumerLag
        expr: max by (namespace, stream, consumer) (anabranch_consumer_lag_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} is {{ $value | humanizeDuration }} behind'
          runbook: docs/runbooks/consumer-lag.md
          console: '/console/streams/{{ $labels.stream }}/consumers'
      - alert: AnabranchConsumerLagUnknown
        expr: max by (namespace, stream, consumer) (anabranch_consumer_lag_unknown_shards) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'The lag of consumer {{ $labels.consumer }} is unknown in {{ $value }} of its shards'
          runbook: docs/runbooks/consumer-lag-unknown.md
          console: '/console/{{ with $labels.stream }}streams/{{ . }}/consumers{{ end }}'
      - alert: AnabranchRecordsExpire
        expr: min by (namespace, stream, consumer) (anabranch_consumer_expiry_seconds) < 4 * 3600
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} loses its oldest records in {{ $value | humanizeDuration }}'
          runbook: docs/runbooks/records-expire.md
          console: '/console/streams/{{ $labels.stream }}/consumers'
      - alert: AnabranchPipeNotReady
        expr: max by (namespace, pipe) (anabranch_pipe_ready) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Pipe {{ $labels.pipe }} does not process its records: kubectl get pipe {{ $labels.pipe }} shows why'
          runbook: docs/runbooks/pipe-not-ready.md
          console: '/console/pipes'
      - alert: AnabranchHotKey
        expr: max by (namespace, stream) (anabranch_autoscaler_hot_keys) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'One partition key of stream {{ $labels.stream }} exceeds the limit of a shard'
          runbook: docs/runbooks/hot-key.md
          console: '/console/streams/{{ $labels.stream }}'
      - alert: AnabranchScalingLimited
        expr: max by (namespace, stream) (anabranch_autoscaler_limited) > 0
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
        expr: sum by (namespace) (max by (namespace, stream) (anabranch_autoscaler_unmeasured_shards)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The autoscaler does not know the load of {{ $value }} of its shards'
          runbook: docs/runbooks/load-unknown.md
      - alert: AnabranchStorageLow
        expr: max by (namespace, pod, instance) (anabranch_store_low) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} is almost full, so its shards reject puts'
          runbook: docs/runbooks/storage-low.md
      - alert: AnabranchDiskCorruption
        expr: max by (namespace, pod, instance) (anabranch_store_damaged_entries) > 0
        labels: {severity: critical}
        annotations:
          summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} returns corrupt data'
          runbook: docs/runbooks/disk-corruption.md
      - alert: AnabranchClockWrong
        expr: max by (namespace, pod, instance) (anabranch_clock_doubt_seconds{reason!="stopped"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The clock of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} has jumped, or differs from the others'
          runbook: docs/runbooks/clock-wrong.md
      - alert: AnabranchPutsFailing
        expr: sum by (namespace, stream) (rate(anabranch_stream_put_failed_records_total[2m])) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'Puts to stream {{ $labels.stream }} fail, because a shard has no leader'
          runbook: docs/runbooks/puts-failing.md
          console: '/console/streams/{{ $labels.stream }}'
