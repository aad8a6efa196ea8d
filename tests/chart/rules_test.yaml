# Thresholds, delays and exceptions of the alerts, on invented samples. `tests/alerts` fires each alert with real ones.
rule_files: [../../charts/anabranch/rules/anabranch.yaml]
evaluation_interval: 15s
tests:
  - name: a stream that refuses a tenth of its records, and one that refuses one in a thousand
    interval: 15s
    input_series:
      - {series: 'anabranch_stream_incoming_records_total{namespace="a", stream="hot", pod="g-0"}', values: '0+900x40'}
      - {series: 'anabranch_stream_write_throttled_records_total{namespace="a", stream="hot", pod="g-0"}', values: '0+100x40'}
      - {series: 'anabranch_stream_incoming_records_total{namespace="a", stream="well", pod="g-0"}', values: '0+999x40'}
      - {series: 'anabranch_stream_write_throttled_records_total{namespace="a", stream="well", pod="g-0"}', values: '0+1x40'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AnabranchThrottling, exp_alerts: []}
      - eval_time: 5m
        alertname: AnabranchThrottling
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: hot}
            exp_annotations:
              summary: Stream hot throttles 10% of its records
              runbook: docs/runbooks/throttling.md
              console: /console/streams/hot

  - name: a shard pod and a server that stay overloaded, and a gateway with one burst
    interval: 15s
    input_series:
      - {series: 'anabranch_overload_throttled_records_total{namespace="a", pod="s-0", cause="tokens"}', values: '0+100x40'}
      - {series: 'anabranch_overload_throttled_records_total{instance="one:9567", cause="delay"}', values: '0+0x40'}
      - {series: 'anabranch_overload_throttled_requests_total{instance="one:9567", cause="delay"}', values: '0+5x40'}
      - {series: 'anabranch_overload_throttled_requests_total{namespace="a", pod="g-0", cause="memory"}', values: '0+5x8 40+0x32'}
    alert_rule_test:
      - {eval_time: 4m, alertname: AnabranchOverloaded, exp_alerts: []}
      - eval_time: 6m
        alertname: AnabranchOverloaded
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, pod: s-0, cause: tokens}
            exp_annotations: {summary: 's-0 is overloaded, and throttles requests (tokens)', runbook: docs/runbooks/overloaded.md}
          - exp_labels: {severity: warning, instance: 'one:9567', cause: delay}
            exp_annotations: {summary: 'one:9567 is overloaded, and throttles requests (delay)', runbook: docs/runbooks/overloaded.md}

  - name: a pipe that waits for its batch, and one that is behind by more than its window
    interval: 15s
    input_series:
      - {series: 'anabranch_consumer_lag_seconds{namespace="a", stream="s", consumer="waits", shard=""}', values: '910x60'}
      - {series: 'anabranch_consumer_lag_seconds{namespace="a", stream="s", consumer="slow", shard=""}', values: '1260x60'}
      - {series: 'anabranch_pipe_batch_window_seconds{namespace="a", pipe="waits"}', values: '900x60'}
      - {series: 'anabranch_pipe_batch_window_seconds{namespace="a", pipe="slow"}', values: '900x60'}
    alert_rule_test:
      - eval_time: 6m
        alertname: AnabranchConsumerLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: s, consumer: slow}
            exp_annotations:
              summary: Consumer slow of stream s is 21m 0s behind
              runbook: docs/runbooks/consumer-lag.md
              console: /console/streams/s/consumers

  - name: a lag that stays unknown, also of an unknown stream, and one that is unknown until the first checkpoint
    interval: 1m
    input_series:
      - {series: 'anabranch_consumer_lag_unknown_shards{namespace="a", stream="s", consumer="stuck"}', values: '2x40'}
      - {series: 'anabranch_consumer_lag_unknown_shards{namespace="a", consumer="lost"}', values: '1x40'}
      - {series: 'anabranch_consumer_lag_unknown_shards{namespace="a", stream="s", consumer="new"}', values: '2x10 0x30'}
    alert_rule_test:
      - {eval_time: 29m, alertname: AnabranchConsumerLagUnknown, exp_alerts: []}
      - eval_time: 31m
        alertname: AnabranchConsumerLagUnknown
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: s, consumer: stuck}
            exp_annotations:
              summary: The lag of consumer stuck is unknown in 2 of its shards
              runbook: docs/runbooks/consumer-lag-unknown.md
              console: /console/streams/s/consumers
          - exp_labels: {severity: warning, namespace: a, consumer: lost}
            exp_annotations:
              summary: The lag of consumer lost is unknown in 1 of its shards
              runbook: docs/runbooks/consumer-lag-unknown.md
              console: /console/

  - name: pipes that give up records, at once, later and never
    interval: 1m
    input_series:
      - {series: 'anabranch_pipe_records_given_up_total{namespace="a", pipe="first"}', values: '3x60'}
      - {series: 'anabranch_pipe_records_given_up_total{namespace="a", pipe="later"}', values: '0x19 1x40'}
      - {series: 'anabranch_pipe_records_given_up_total{namespace="a", pipe="well"}', values: '0x60'}
      - {series: 'anabranch_pipe_dead_letters{namespace="a", pipe="later"}', values: '0x19 1x18 0x20'}
    alert_rule_test:
      - eval_time: 2m
        alertname: AnabranchPipeDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, pipe: first}
            exp_annotations:
              summary: 'Pipe first has dead-lettered or discarded records'
              runbook: docs/runbooks/pipe-dead-letters.md
              console: /console/pipes
      - eval_time: 22m
        alertname: AnabranchPipeDeadLetters
        exp_alerts: &later
          - exp_labels: {severity: warning, namespace: a, pipe: later}
            exp_annotations:
              summary: 'Pipe later has dead-lettered or discarded records'
              runbook: docs/runbooks/pipe-dead-letters.md
              console: /console/pipes
      - {eval_time: 38m, alertname: AnabranchPipeDeadLetters, exp_alerts: *later}
      - {eval_time: 40m, alertname: AnabranchPipeDeadLetters, exp_alerts: []}

  - name: what the autoscaler says of itself
    interval: 15s
    input_series:
      - {series: 'anabranch_autoscaler_hot_keys{namespace="a", stream="s", pod="o-0"}', values: '1x60'}
      - {series: 'anabranch_autoscaler_limited{namespace="a", stream="s", pod="o-0"}', values: '1x60'}
      - {series: 'anabranch_autoscaler_prometheus_failures_total{namespace="a", pod="o-0"}', values: '0+3x60'}
      - {series: 'anabranch_autoscaler_hot_keys{namespace="a", stream="t", pod="o-0"}', values: '0x60'}
      - {series: 'anabranch_autoscaler_unmeasured_shards{namespace="a", stream="s", pod="o-0"}', values: '2x60'}
      - {series: 'anabranch_autoscaler_unmeasured_shards{namespace="a", stream="t", pod="o-0"}', values: '1x60'}
      - {series: 'anabranch_autoscaler_unmeasured_shards{namespace="restart", stream="s", pod="o-0"}', values: '1x8 0x52'}
      - {series: 'anabranch_autoscaler_prometheus_failures_total{namespace="restart", pod="o-0"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 4m, alertname: AnabranchLoadUnknown, exp_alerts: []}
      - eval_time: 6m
        alertname: AnabranchLoadUnknown
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a}
            exp_annotations:
              summary: The autoscaler does not know the load of 3 of its shards
              runbook: docs/runbooks/load-unknown.md
      - eval_time: 5m
        alertname: AnabranchHotKey
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: s}
            exp_annotations:
              summary: One partition key of stream s exceeds the limit of a shard
              runbook: docs/runbooks/hot-key.md
              console: /console/streams/s
      - {eval_time: 4m, alertname: AnabranchScalingLimited, exp_alerts: []}
      - eval_time: 6m
        alertname: AnabranchScalingLimited
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: s}
            exp_annotations:
              summary: Stream s needs more shards than its limits allow
              runbook: docs/runbooks/scaling-limited.md
              console: /console/streams/s/autoscaler
      - eval_time: 12m
        alertname: AnabranchPrometheusUnavailable
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, pod: o-0}
            exp_annotations:
              summary: The autoscaler misses metrics in Prometheus and reads them from the pods
              runbook: docs/runbooks/prometheus-unavailable.md

  - name: a disk below its reserve, one that is damaged, and puts that fail
    interval: 15s
    input_series:
      - {series: 'anabranch_store_low{namespace="a", pod="shared-shards-1"}', values: '0x4 1x20'}
      - {series: 'anabranch_stream_put_failed_records_total{namespace="a", stream="s", pod="g-0"}', values: '0+5x40'}
      - {series: 'anabranch_store_damaged_entries{namespace="a", pod="shared-shards-1"}', values: '0x8 1x20'}
      - {series: 'anabranch_clock_doubt_seconds{namespace="a", pod="shared-shards-1", reason="outvoted"}', values: '3600x20'}
      - {series: 'anabranch_clock_doubt_seconds{namespace="a", pod="shared-shards-2", reason="stopped"}', values: '3600x20'}
    alert_rule_test:
      - {eval_time: 1m, alertname: AnabranchClockWrong, exp_alerts: []}
      - eval_time: 4m
        alertname: AnabranchClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, pod: shared-shards-1}
            exp_annotations:
              summary: The clock of shared-shards-1 has jumped, or differs from the others
              runbook: docs/runbooks/clock-wrong.md
      - {eval_time: 1m, alertname: AnabranchDiskCorruption, exp_alerts: []}
      - eval_time: 4m
        alertname: AnabranchDiskCorruption
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, pod: shared-shards-1}
            exp_annotations:
              summary: The disk of shared-shards-1 returns corrupt data
              runbook: docs/runbooks/disk-corruption.md
      - {eval_time: 1m, alertname: AnabranchStorageLow, exp_alerts: []}
      - eval_time: 4m
        alertname: AnabranchStorageLow
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, pod: shared-shards-1}
            exp_annotations:
              summary: The disk of shared-shards-1 is full, and takes no records
              description: '"anabranch streams purge STREAM --before 1h" frees space.'
              runbook: docs/runbooks/storage-low.md
      - eval_time: 5m
        alertname: AnabranchPutsFailing
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, stream: s}
            exp_annotations:
              summary: Puts to stream s fail with a server error
              runbook: docs/runbooks/puts-failing.md
              console: /console/streams/s

  - name: a replica that stays away, and one that restarts
    interval: 1m
    input_series:
      - {series: 'anabranch_operator_shards_under_replicated{namespace="a", stream="s"}', values: '2x20'}
      - {series: 'anabranch_operator_shards_under_replicated{namespace="a", stream="well"}', values: '0x5 2x3 0x12'}
    alert_rule_test:
      - {eval_time: 9m, alertname: AnabranchUnderReplicated, exp_alerts: []}
      - eval_time: 11m
        alertname: AnabranchUnderReplicated
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: s}
            exp_annotations:
              summary: Stream s has too few caught-up replicas in 2 of its shards
              runbook: docs/runbooks/under-replicated.md
              console: /console/pods

  - name: a shard without a majority, and a single replica that restarts
    interval: 1m
    input_series:
      - {series: 'anabranch_operator_shards_unavailable{namespace="a", stream="s"}', values: '1x5'}
      - {series: 'anabranch_operator_shards_unavailable{namespace="a", stream="well"}', values: '0 0 0 1 0 0'}
    alert_rule_test:
      - {eval_time: 1m, alertname: AnabranchNoMajority, exp_alerts: []}
      - eval_time: 3m
        alertname: AnabranchNoMajority
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, stream: s}
            exp_annotations:
              summary: Stream s has no majority in 1 of its shards, so puts fail
              runbook: docs/runbooks/no-majority.md
              console: /console/pods

  - name: a blocked rollout, and a failure that ends
    interval: 1m
    input_series:
      - {series: 'anabranch_operator_objects_not_reconciled{namespace="a", kind="ShardPool"}', values: '1x20'}
      - {series: 'anabranch_operator_objects_not_reconciled{namespace="a", kind="DataStream"}', values: '7x20'}
      - {series: 'anabranch_operator_objects_not_reconciled{namespace="well", kind="DataStream"}', values: '1x10 0x10'}
    alert_rule_test:
      - {eval_time: 14m, alertname: AnabranchNotReconciled, exp_alerts: []}
      - eval_time: 16m
        alertname: AnabranchNotReconciled
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a}
            exp_annotations:
              summary: The operator does not apply the spec of some streams or pools in the namespace a
              runbook: docs/runbooks/not-reconciled.md

  - name: an operator that is gone for hours; not one that is replaced or uninstalled, nor a single server
    interval: 1m
    input_series:
      - {series: 'anabranch_operator_reconciles_total{namespace="a"}', values: '0+12x10 stale'}
      - {series: 'anabranch_gateway_subscriptions{namespace="a"}', values: '0x200'}
      - {series: 'anabranch_operator_reconciles_total{namespace="replaced", pod="old"}', values: '0+12x10 stale'}
      - {series: 'anabranch_operator_reconciles_total{namespace="replaced", pod="new"}', values: '_x12 0+12x190'}
      - {series: 'anabranch_gateway_subscriptions{namespace="replaced"}', values: '0x200'}
      - {series: 'anabranch_operator_reconciles_total{namespace="uninstalled"}', values: '0+12x10 stale'}
      - {series: 'anabranch_gateway_subscriptions{namespace="uninstalled"}', values: '0x10 stale'}
      - {series: 'anabranch_gateway_subscriptions{namespace="single"}', values: '0x200'}
    alert_rule_test:
      - {eval_time: 14m, alertname: AnabranchOperatorDown, exp_alerts: []}
      - eval_time: 16m
        alertname: AnabranchOperatorDown
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a}
            exp_annotations:
              summary: No operator reconciles the namespace a, so conditions and replication alerts are outdated
              runbook: docs/runbooks/operator-down.md
      - eval_time: 3h
        alertname: AnabranchOperatorDown
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a}
            exp_annotations:
              summary: No operator reconciles the namespace a, so conditions and replication alerts are outdated
              runbook: docs/runbooks/operator-down.md

  - name: an operator that never gets the lease
    interval: 1m
    input_series:
      - {series: 'anabranch_operator_is_leader{namespace="a"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 4m
        alertname: AnabranchOperatorDown
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a}
            exp_annotations:
              summary: No operator reconciles the namespace a, so conditions and replication alerts are outdated
              runbook: docs/runbooks/operator-down.md

  - name: pipes without a worker, pipes with one, and neither
    interval: 1m
    input_series:
      - {series: 'anabranch_operator_pipes{namespace="a"}', values: '2x20'}
      - {series: 'anabranch_worker_pipes{namespace="a"}', values: '2x5 stale'}
      - {series: 'anabranch_operator_pipes{namespace="well"}', values: '1x20'}
      - {series: 'anabranch_worker_pipes{namespace="well"}', values: '0x20'}
      - {series: 'anabranch_operator_pipes{namespace="none"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 10m, alertname: AnabranchWorkerDown, exp_alerts: []}
      - eval_time: 12m
        alertname: AnabranchWorkerDown
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a}
            exp_annotations:
              summary: No worker runs the pipes of the namespace a
              runbook: docs/runbooks/worker-down.md
              console: /console/pipes

  - name: a disk that fills, one that is full but steady, and one that has just begun to grow
    interval: 1m
    input_series:
      - {series: 'anabranch_store_free_bytes{namespace="a", pod="filling"}', values: '25e9-2e8x60'}
      - {series: 'anabranch_store_disk_bytes{namespace="a", pod="filling"}', values: '75e9+2e8x60'}
      - {series: 'anabranch_store_free_bytes{namespace="a", pod="steady"}', values: '10e9x60'}
      - {series: 'anabranch_store_disk_bytes{namespace="a", pod="steady"}', values: '90e9x60'}
      - {series: 'anabranch_store_free_bytes{namespace="a", pod="new"}', values: '99e9-5e8x60'}
      - {series: 'anabranch_store_disk_bytes{namespace="a", pod="new"}', values: '1e9+5e8x60'}
    alert_rule_test:
      - {eval_time: 0m, alertname: AnabranchDiskFilling, exp_alerts: []}
      - eval_time: 30m
        alertname: AnabranchDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, pod: filling}
            exp_annotations:
              summary: The disk of filling is running out of space
              description: '"anabranch streams purge STREAM --before 1h" frees space.'
              runbook: docs/runbooks/disk-filling.md

  - name: a disk in its last fifth
    interval: 1m
    input_series:
      - {series: 'anabranch_store_room_bytes{namespace="a", pod="low"}', values: '1073741824x5'}
      - {series: 'anabranch_store_disk_bytes{namespace="a", pod="low"}', values: '9e9x5'}
      - {series: 'anabranch_store_full_in_seconds{namespace="a", pod="low"}', values: '600x5'}
      - {series: 'anabranch_store_stream_bytes{namespace="a", pod="low", stream="debug"}', values: '8589934592x5'}
    alert_rule_test:
      - eval_time: 2m
        alertname: AnabranchDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, pod: low}
            exp_annotations:
              summary: The disk of low is running out of space
              description: >-
                1GiB are free for records. It is full in 10m 0s. debug uses 8GiB.
                "anabranch streams purge STREAM --before 1h" frees space.
              runbook: docs/runbooks/disk-filling.md

  - name: a certificate of 90 days with 10 left, one of a day with half left, and one of ten years with one left
    interval: 1m
    input_series:
      - {series: 'anabranch_certificate_start_timestamp_seconds{namespace="a", certificate="api"}', values: '-6912000x10'}
      - {series: 'anabranch_certificate_expiry_timestamp_seconds{namespace="a", certificate="api"}', values: '864360x10'}
      - {series: 'anabranch_certificate_start_timestamp_seconds{namespace="a", certificate="internal"}', values: '-43200x10'}
      - {series: 'anabranch_certificate_expiry_timestamp_seconds{namespace="a", certificate="internal"}', values: '43200x10'}
      - {series: 'anabranch_certificate_start_timestamp_seconds{namespace="a", certificate="internal-ca"}', values: '-283824000x10'}
      - {series: 'anabranch_certificate_expiry_timestamp_seconds{namespace="a", certificate="internal-ca"}', values: '31536000x10'}
    alert_rule_test:
      - eval_time: 6m
        alertname: AnabranchCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, certificate: api}
            exp_annotations:
              summary: The api certificate expires in 10d 0h 0m 0s
              runbook: docs/runbooks/certificate-expiring.md

  - name: an expired certificate
    interval: 1m
    input_series:
      - {series: 'anabranch_certificate_start_timestamp_seconds{namespace="a", certificate="api"}', values: '-86400x10'}
      - {series: 'anabranch_certificate_expiry_timestamp_seconds{namespace="a", certificate="api"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 6m
        alertname: AnabranchCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, certificate: api}
            exp_annotations:
              summary: The api certificate has expired
              runbook: docs/runbooks/certificate-expiring.md

  - name: a restore point from a clock that is ahead
    interval: 1m
    input_series:
      - {series: 'anabranch_backup_last_complete_point_timestamp_seconds{namespace="a"}', values: '7200x6'}
    alert_rule_test:
      - eval_time: 6m
        alertname: AnabranchBackupBehind
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a}
            exp_annotations:
              summary: The bucket has no recent and complete restore point of the namespace a
              runbook: docs/runbooks/backup-behind.md

  - name: a bucket that denies reads or deletions, beside a first check, a short outage and a drill
    interval: 1m
    input_series:
      - {series: 'anabranch_backup_unchecked{namespace="a"}', values: '1x20'}
      - {series: 'anabranch_backup_unchecked{namespace="b"}', values: '1x10 0x10'}
      - {series: 'anabranch_tier_failures_total{namespace="a", pod="p-0"}', values: '0+2x20'}
      - {series: 'anabranch_tier_failures_total{namespace="b", pod="p-0"}', values: '0+2x5 10x15'}
      - {series: 'anabranch_backup_collection_failing{namespace="a"}', values: '1x181'}
      - {series: 'anabranch_backup_collection_failing{namespace="b"}', values: '1x130 0x50'}
    alert_rule_test:
      - eval_time: 18m
        alertname: AnabranchBackupUnchecked
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a}
            exp_annotations:
              summary: The backup of the namespace a is not checked for lost objects
              runbook: docs/runbooks/bucket-failing.md
      - eval_time: 18m
        alertname: AnabranchTieringFailing
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, pod: p-0}
            exp_annotations:
              summary: p-0 cannot move records to the bucket
              runbook: docs/runbooks/bucket-failing.md
      - eval_time: 130m
        alertname: AnabranchBucketGrowing
        exp_alerts: []
      - eval_time: 181m
        alertname: AnabranchBucketGrowing
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a}
            exp_annotations:
              summary: Old objects of the namespace a are not deleted from the bucket
              runbook: docs/runbooks/bucket-failing.md

  - name: a backup that has lost an object
    interval: 1m
    input_series:
      - {series: 'anabranch_backup_damaged{namespace="a"}', values: '1x6'}
      - {series: 'anabranch_backup_damaged{namespace="b"}', values: '1 1 0x4'}
    alert_rule_test:
      - eval_time: 6m
        alertname: AnabranchBackupBehind
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a}
            exp_annotations:
              summary: The bucket has no recent and complete restore point of the namespace a
              runbook: docs/runbooks/backup-behind.md

  - name: a backup that has stopped, and one with the longest interval
    interval: 1m
    input_series:
      - {series: 'anabranch_backup_last_complete_point_timestamp_seconds{namespace="a"}', values: '60x12'}
      - {series: 'anabranch_backup_last_complete_point_timestamp_seconds{namespace="b"}', values: '0x4 300x4 600x2'}
    alert_rule_test:
      - eval_time: 8m
        alertname: AnabranchBackupBehind
        exp_alerts: []
      - eval_time: 9m
        alertname: AnabranchBackupBehind
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a}
            exp_annotations:
              summary: The bucket has no recent and complete restore point of the namespace a
              runbook: docs/runbooks/backup-behind.md

  - name: a queue that stays at a limit, and one that touches it
    interval: 1m
    input_series:
      - {series: 'anabranch_queue_limit_reached{namespace="a", stream="s", queue="full"}', values: '1x6'}
      - {series: 'anabranch_queue_limit_reached{namespace="a", stream="s", queue="busy"}', values: '1 1 0 1x3'}
    alert_rule_test:
      - eval_time: 6m
        alertname: AnabranchQueueLimitReached
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: s, queue: full}
            exp_annotations:
              summary: Queue full of stream s has reached a limit, and holds back records
              runbook: docs/runbooks/queue-limit-reached.md

  - name: dead letters that stay, also while they are listed, and some that are restored at once
    interval: 1m
    input_series:
      - {series: 'anabranch_queue_dead_letter_visible_records{namespace="a", stream="s", queue="failing"}', values: '2 2 0 2x3 0'}
      - {series: 'anabranch_queue_dead_letter_in_flight_records{namespace="a", stream="s", queue="failing"}', values: '0 0 2 0x4'}
      - {series: 'anabranch_queue_dead_letter_visible_records{namespace="a", stream="s", queue="handled"}', values: '0 3 0x5'}
      - {series: 'anabranch_queue_dead_letter_in_flight_records{namespace="a", stream="s", queue="handled"}', values: '0x7'}
    alert_rule_test:
      - eval_time: 6m
        alertname: AnabranchQueueDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: s, queue: failing}
            exp_annotations:
              summary: Queue failing of stream s has dead letters
              runbook: docs/runbooks/queue-dead-letters.md
      - eval_time: 7m
        alertname: AnabranchQueueDeadLetters
        exp_alerts: []

  - name: records of a queue expire, and another operator reports those of an earlier day
    interval: 1m
    input_series:
      - {series: 'anabranch_queue_expired_records{namespace="a", stream="s", queue="late", pod="o-0"}', values: '0x4 7x70'}
      - {series: 'anabranch_queue_expired_records{namespace="a", stream="s", queue="old", pod="o-0"}', values: '9x4 stale'}
      - {series: 'anabranch_queue_expired_records{namespace="a", stream="s", queue="old", pod="o-1"}', values: '_x6 9x70'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AnabranchQueueRecordsExpired
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, stream: s, queue: late}
            exp_annotations:
              summary: Records of queue late expired before their acknowledgement
              runbook: docs/runbooks/queue-records-expired.md
      - eval_time: 70m
        alertname: AnabranchQueueRecordsExpired
        exp_alerts: []

  - name: with a scrape every minute, puts that keep failing while samples are missing; not one burst, nor a gateway that is gone
    interval: 1m
    input_series:
      - {series: 'anabranch_stream_put_failed_records_total{namespace="a", stream="s"}', values: '0 0 5 _ _ 20'}
      - {series: 'anabranch_stream_put_failed_records_total{namespace="a", stream="burst"}', values: '0 0 5 5 5 5'}
      - {series: 'anabranch_stream_put_failed_records_total{namespace="a", stream="gone"}', values: '0 0 5 stale'}
    alert_rule_test:
      - eval_time: 4m30s
        alertname: AnabranchPutsFailing
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, stream: s}
            exp_annotations:
              summary: Puts to stream s fail with a server error
              runbook: docs/runbooks/puts-failing.md
              console: /console/streams/s
