---
# Source: anabranch/templates/operator/disruption.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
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
spec:
  maxUnavailable: 1
  # Otherwise pods that are not ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: operator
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
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-operator
  namespace: kinesis
  # Kept for the operator's last requests: see removal-rbac.yaml.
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
# Source: anabranch/templates/worker/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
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
# Source: anabranch/templates/internal-tls.yaml
apiVersion: v1
kind: Secret
metadata:
  name: anabranch-internal-tls
  namespace: kinesis
  # Shard pods mount it, and they outlive the release.
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: internal-tls
type: Opaque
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
  operator-namespace: kinesis
---
# Source: anabranch/templates/internal-tls.yaml
# Says whether pods accept plain text. It is not kept, so that an upgrade after a rollback does not start with an old answer.
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-internal-tls
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: internal-tls
---
# Source: anabranch/templates/prometheus/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-autoscaler
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: monitoring
    grafana_dashboard: "1"
data:
  autoscaler.json: "{\n  \"uid\": \"anabranch-autoscaler\",\n  \"title\": \"Anabranch / Autoscaler\",\n  \"tags\": [\n    \"anabranch\"\n  ],\n  \"timezone\": \"\",\n  \"schemaVersion\": 39,\n  \"refresh\": \"10s\",\n  \"time\": {\n    \"from\": \"now-1h\",\n    \"to\": \"now\"\n  },\n  \"links\": [\n    {\n      \"type\": \"dashboards\",\n      \"title\": \"Anabranch\",\n      \"tags\": [\n        \"anabranch\"\n      ],\n      \"includeVars\": true,\n      \"keepTime\": true\n    }\n  ],\n  \"templating\": {\n    \"list\": [\n      {\n        \"name\": \"datasource\",\n        \"label\": \"Prometheus\",\n        \"type\": \"datasource\",\n        \"query\": \"prometheus\"\n      },\n      {\n        \"name\": \"cluster\",\n        \"label\": \"Cluster\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total, cluster)\",\n        \"refresh\": 2,\n        \"description\": \"Series without the label cluster show with every choice.\"\n      },\n      {\n        \"name\": \"namespace\",\n        \"label\": \"Namespace\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\"}, namespace)\",\n        \"refresh\": 2\n      }\n    ]\n  },\n  \"panels\": [\n    {\n      \"id\": 1,\n      \"title\": \"Open shards\",\n      \"type\": \"timeseries\",\n      \"description\": \"Each step is a reshard. Many steps up and down in an hour mean that the load swings: increase minShards of the stream.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 0,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"decimals\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"lineInterpolation\": \"stepAfter\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_autoscaler_open_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 2,\n      \"title\": \"Missing shards\",\n      \"type\": \"timeseries\",\n      \"description\": \"Shards that the load requires and that the stream does not have. More than 0 for minutes means that a limit holds the autoscaler back.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 0,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"clamp_min(max by (stream) (anabranch_autoscaler_recommended_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}) - max by (stream) (anabranch_autoscaler_open_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}), 0)\",\n          \"legendFormat\": \"{{stream}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 3,\n      \"title\": \"Average load of a shard\",\n      \"type\": \"timeseries\",\n      \"description\": \"Written and throttled records, in percent of the write limit. Above 100 %, shards throttle.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 8,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"percentunit\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 1\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_autoscaler_load_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}) / max by (stream) (anabranch_autoscaler_open_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 4,\n      \"title\": \"Streams at a limit\",\n      \"type\": \"timeseries\",\n      \"description\": \"1 means that the stream needs more shards than maxShards or the pool allows: see the runbook AnabranchScalingLimited.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 8,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"decimals\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"lineInterpolation\": \"stepAfter\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_autoscaler_limited{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 5,\n      \"title\": \"Hot partition keys\",\n      \"type\": \"timeseries\",\n      \"description\": \"Keys that alone exceed a shard. More shards do not help: the producer has to spread their records over several keys.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 16,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"decimals\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"lineInterpolation\": \"stepAfter\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_autoscaler_hot_keys{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 6,\n      \"title\": \"Failed Prometheus queries\",\n      \"type\": \"timeseries\",\n      \"description\": \"In five minutes. The autoscaler then reads the metrics of the pods: see the runbook AnabranchPrometheusUnavailable.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 16,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 10\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum(increase(anabranch_autoscaler_prometheus_failures_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}[5m]))\",\n          \"legendFormat\": \"queries\"\n        }\n      ]\n    }\n  ]\n}\n"
---
# Source: anabranch/templates/prometheus/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-cluster
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: monitoring
    grafana_dashboard: "1"
data:
  cluster.json: "{\n  \"uid\": \"anabranch-cluster\",\n  \"title\": \"Anabranch / Cluster\",\n  \"tags\": [\n    \"anabranch\"\n  ],\n  \"timezone\": \"\",\n  \"schemaVersion\": 39,\n  \"refresh\": \"10s\",\n  \"time\": {\n    \"from\": \"now-1h\",\n    \"to\": \"now\"\n  },\n  \"links\": [\n    {\n      \"type\": \"dashboards\",\n      \"title\": \"Anabranch\",\n      \"tags\": [\n        \"anabranch\"\n      ],\n      \"includeVars\": true,\n      \"keepTime\": true\n    }\n  ],\n  \"templating\": {\n    \"list\": [\n      {\n        \"name\": \"datasource\",\n        \"label\": \"Prometheus\",\n        \"type\": \"datasource\",\n        \"query\": \"prometheus\"\n      },\n      {\n        \"name\": \"cluster\",\n        \"label\": \"Cluster\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total, cluster)\",\n        \"refresh\": 2,\n        \"description\": \"Series without the label cluster show with every choice.\"\n      },\n      {\n        \"name\": \"namespace\",\n        \"label\": \"Namespace\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\"}, namespace)\",\n        \"refresh\": 2\n      }\n    ]\n  },\n  \"panels\": [\n    {\n      \"id\": 1,\n      \"title\": \"Requests by action\",\n      \"type\": \"timeseries\",\n      \"description\": \"Actions that begin with dynamodb: read and write the leases of the Kinesis Client Library, and those with anabranch: the positions of pipes.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 0,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"reqps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (action) (rate(anabranch_gateway_requests_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}[$__rate_interval])) \u003e 0\",\n          \"legendFormat\": \"{{action}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 2,\n      \"title\": \"Refused requests by error\",\n      \"type\": \"timeseries\",\n      \"description\": \"InternalFailure and ServiceUnavailable are errors of the server: search the logs of the gateways for them. ProvisionedThroughputExceededException means that a consumer reads more than a shard allows. The others are errors of clients.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 0,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"reqps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (outcome) (rate(anabranch_gateway_requests_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", outcome!~\\\"ok|DryRunOperationException\\\"}[$__rate_interval])) \u003e 0\",\n          \"legendFormat\": \"{{outcome}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 3,\n      \"title\": \"Latency of puts and gets, p99\",\n      \"type\": \"timeseries\",\n      \"description\": \"Without the network. If puts are slow, compare with the duration of writes to disk.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 8,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"histogram_quantile(0.99, sum by (action, le) (rate(anabranch_gateway_request_seconds_bucket{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", action=~\\\"(Put|Get)Records?\\\"}[$__rate_interval])))\",\n          \"legendFormat\": \"{{action}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 4,\n      \"title\": \"Duration of writes to disk, p99\",\n      \"type\": \"timeseries\",\n      \"description\": \"Each put waits for an fsync. If it is slow, use a faster storage class.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 8,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"histogram_quantile(0.99, sum by (pod, le) (rate(anabranch_store_commit_seconds_bucket{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}[$__rate_interval])))\",\n          \"legendFormat\": \"{{pod}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 5,\n      \"title\": \"Throttled records by stream\",\n      \"type\": \"timeseries\",\n      \"description\": \"Records that exceed the write limit of their shard. Producers send them again. If it goes on, add shards or turn on autoscaling.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 16,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"recps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (stream) (rate(anabranch_stream_write_throttled_records_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{stream}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 6,\n      \"title\": \"Failed records by stream\",\n      \"type\": \"timeseries\",\n      \"description\": \"Records that no shard pod accepted. More than 0 for minutes means that a shard has no leader: see the runbook AnabranchPutsFailing.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 16,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"recps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (stream) (rate(anabranch_stream_put_failed_records_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{stream}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 7,\n      \"title\": \"Consumer lag\",\n      \"type\": \"timeseries\",\n      \"description\": \"Age of the oldest record that a consumer has not processed. The line is the limit of the alert AnabranchConsumerLag.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 24,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 300\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            },\n            {\n              \"title\": \"Show consumers and pipes\",\n              \"url\": \"/d/anabranch-consumers?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream, consumer) (anabranch_consumer_lag_seconds{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}} {{consumer}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 8,\n      \"title\": \"Free disk space\",\n      \"type\": \"timeseries\",\n      \"description\": \"Below the reserve, at most 1 GiB, a pod rejects puts. Enlarge the volumes before that: storage.size of the ShardPool.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 24,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"bytes\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"red\",\n                \"value\": null\n              },\n              {\n                \"color\": \"green\",\n                \"value\": 1073741824\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"min by (pod) (anabranch_store_free_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{pod}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 9,\n      \"title\": \"Used disk space\",\n      \"type\": \"timeseries\",\n      \"description\": \"Without the newest records, which are in the write-ahead log. It grows with the retention period and the written bytes.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 32,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"bytes\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (pod) (anabranch_store_disk_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{pod}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 10,\n      \"title\": \"Operators that lead\",\n      \"type\": \"timeseries\",\n      \"description\": \"1 is normal. With 0 for minutes, no stream is created or scaled: look at the logs of the operator.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 32,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"decimals\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"lineInterpolation\": \"stepAfter\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum(anabranch_operator_is_leader{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"operators\"\n        }\n      ]\n    },\n    {\n      \"id\": 11,\n      \"title\": \"Under-replicated shards\",\n      \"type\": \"timeseries\",\n      \"description\": \"Shards with a replica that is down or behind. This is normal while a pod restarts. If it lasts, run `anabranch status --pods`.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 40,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"decimals\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"lineInterpolation\": \"stepAfter\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_operator_shards_under_replicated{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 12,\n      \"title\": \"Shards without a majority\",\n      \"type\": \"timeseries\",\n      \"description\": \"Puts to these shards fail. `anabranch status --pods` names the pods to bring back.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 40,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"decimals\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"lineInterpolation\": \"stepAfter\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_operator_shards_unavailable{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 13,\n      \"title\": \"Shards with lost volumes\",\n      \"type\": \"timeseries\",\n      \"description\": \"Most or all replicas are lost. Keep the remaining volumes, and read the condition DataLost of the stream.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 48,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"decimals\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"lineInterpolation\": \"stepAfter\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_operator_shards_lost{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 14,\n      \"title\": \"Objects that are not reconciled\",\n      \"type\": \"timeseries\",\n      \"description\": \"The operator fails, is blocked or is paused. The condition Reconciled of the pool or stream says why.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 48,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"decimals\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"lineInterpolation\": \"stepAfter\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (kind) (anabranch_operator_objects_not_reconciled{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{kind}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 15,\n      \"title\": \"Traffic between zones\",\n      \"type\": \"timeseries\",\n      \"description\": \"Bytes between gateways and shard pods of different zones, after compression. The traffic of clients is not included.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 56,\n        \"w\": 24,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"binBps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (purpose) (rate(anabranch_cross_zone_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}[$__rate_interval]))\",\n          \"interval\": \"1m\",\n          \"legendFormat\": \"{{purpose}}\"\n        }\n      ]\n    }\n  ]\n}\n"
---
# Source: anabranch/templates/prometheus/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-consumers
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: monitoring
    grafana_dashboard: "1"
data:
  consumers.json: "{\n  \"uid\": \"anabranch-consumers\",\n  \"title\": \"Anabranch / Consumers and pipes\",\n  \"tags\": [\n    \"anabranch\"\n  ],\n  \"timezone\": \"\",\n  \"schemaVersion\": 39,\n  \"refresh\": \"10s\",\n  \"time\": {\n    \"from\": \"now-1h\",\n    \"to\": \"now\"\n  },\n  \"links\": [\n    {\n      \"type\": \"dashboards\",\n      \"title\": \"Anabranch\",\n      \"tags\": [\n        \"anabranch\"\n      ],\n      \"includeVars\": true,\n      \"keepTime\": true\n    }\n  ],\n  \"templating\": {\n    \"list\": [\n      {\n        \"name\": \"datasource\",\n        \"label\": \"Prometheus\",\n        \"type\": \"datasource\",\n        \"query\": \"prometheus\"\n      },\n      {\n        \"name\": \"cluster\",\n        \"label\": \"Cluster\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total, cluster)\",\n        \"refresh\": 2,\n        \"description\": \"Series without the label cluster show with every choice.\"\n      },\n      {\n        \"name\": \"namespace\",\n        \"label\": \"Namespace\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\"}, namespace)\",\n        \"refresh\": 2\n      }\n    ]\n  },\n  \"panels\": [\n    {\n      \"id\": 1,\n      \"title\": \"Consumers, and pipes as consumers\",\n      \"type\": \"row\",\n      \"collapsed\": false,\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 0,\n        \"w\": 24,\n        \"h\": 1\n      },\n      \"panels\": []\n    },\n    {\n      \"id\": 2,\n      \"title\": \"Consumer lag\",\n      \"type\": \"timeseries\",\n      \"description\": \"Age of the oldest record that a consumer has not processed, by its last checkpoint. The line is the limit of the alert AnabranchConsumerLag. If the lag grows, add workers, and then shards.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 1,\n        \"w\": 8,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 300\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream, consumer) (anabranch_consumer_lag_seconds{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}} {{consumer}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 3,\n      \"title\": \"Unprocessed records\",\n      \"type\": \"timeseries\",\n      \"description\": \"After the last checkpoint. A lag that stays the same is normal for consumers that write checkpoints rarely.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 8,\n        \"y\": 1,\n        \"w\": 8,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (stream, consumer) (anabranch_consumer_lag_records{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}} {{consumer}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 4,\n      \"title\": \"Time until deletion of unprocessed records\",\n      \"type\": \"timeseries\",\n      \"description\": \"Below the line, the alert AnabranchRecordsExpire fires. Increase the retention period of the stream, and then look for the reason of the lag.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 16,\n        \"y\": 1,\n        \"w\": 8,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"red\",\n                \"value\": null\n              },\n              {\n                \"color\": \"green\",\n                \"value\": 14400\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the stream\",\n              \"url\": \"/d/anabranch-stream?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026var-stream=${__field.labels.stream}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"min by (stream, consumer) (anabranch_consumer_expiry_seconds{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{stream}} {{consumer}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 5,\n      \"title\": \"Pipes\",\n      \"type\": \"row\",\n      \"collapsed\": false,\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 9,\n        \"w\": 24,\n        \"h\": 1\n      },\n      \"panels\": []\n    },\n    {\n      \"id\": 6,\n      \"title\": \"State of pipes\",\n      \"type\": \"state-timeline\",\n      \"description\": \"Not ready: the target is unavailable or rejects a record, or the pipe cannot run. kubectl get pipes shows the reason.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 10,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"color\": {\n            \"mode\": \"thresholds\"\n          },\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"red\",\n                \"value\": null\n              },\n              {\n                \"color\": \"green\",\n                \"value\": 1\n              }\n            ]\n          },\n          \"mappings\": [\n            {\n              \"type\": \"value\",\n              \"options\": {\n                \"0\": {\n                  \"text\": \"not ready\",\n                  \"index\": 0\n                },\n                \"1\": {\n                  \"text\": \"ready\",\n                  \"index\": 1\n                }\n              }\n            }\n          ],\n          \"custom\": {\n            \"fillOpacity\": 70,\n            \"lineWidth\": 0\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"mergeValues\": true,\n        \"showValue\": \"auto\",\n        \"rowHeight\": 0.8,\n        \"alignValue\": \"left\",\n        \"legend\": {\n          \"showLegend\": false,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"single\",\n          \"sort\": \"none\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (pipe) (anabranch_pipe_ready{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\",\n          \"legendFormat\": \"{{pipe}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 7,\n      \"title\": \"Records sent by pipes\",\n      \"type\": \"timeseries\",\n      \"description\": \"Records that the target has accepted. 0 is normal if the stream gets no records.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 10,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"recps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (pipe) (rate(anabranch_pipe_records_sent_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{pipe}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 8,\n      \"title\": \"Records dead-lettered or discarded by pipes\",\n      \"type\": \"timeseries\",\n      \"description\": \"Records that the target rejected, after all attempts. anabranch pipe dead shows the errors. With onFailure, the records are in the dead-letter stream, and anabranch pipe replay sends them again.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 18,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"recps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (pipe) (rate(anabranch_pipe_records_given_up_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{pipe}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 9,\n      \"title\": \"Lag of pipes\",\n      \"type\": \"timeseries\",\n      \"description\": \"A pipe is a consumer of its stream. If the lag grows while the pipe is ready, its target is too slow, or the pipe needs more parallelism.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 18,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 300\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (consumer) (anabranch_consumer_lag_seconds{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"})\\n  and on (consumer) label_replace(max by (pipe) (anabranch_pipe_ready{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\"}), \\\"consumer\\\", \\\"$1\\\", \\\"pipe\\\", \\\"(.+)\\\")\",\n          \"legendFormat\": \"{{consumer}}\"\n        }\n      ]\n    }\n  ]\n}\n"
---
# Source: anabranch/templates/prometheus/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-shards
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: monitoring
    grafana_dashboard: "1"
data:
  shards.json: "{\n  \"uid\": \"anabranch-shards\",\n  \"title\": \"Anabranch / Shards\",\n  \"tags\": [\n    \"anabranch\"\n  ],\n  \"timezone\": \"\",\n  \"schemaVersion\": 39,\n  \"refresh\": \"10s\",\n  \"time\": {\n    \"from\": \"now-1h\",\n    \"to\": \"now\"\n  },\n  \"links\": [\n    {\n      \"type\": \"dashboards\",\n      \"title\": \"Anabranch\",\n      \"tags\": [\n        \"anabranch\"\n      ],\n      \"includeVars\": true,\n      \"keepTime\": true\n    }\n  ],\n  \"templating\": {\n    \"list\": [\n      {\n        \"name\": \"datasource\",\n        \"label\": \"Prometheus\",\n        \"type\": \"datasource\",\n        \"query\": \"prometheus\"\n      },\n      {\n        \"name\": \"cluster\",\n        \"label\": \"Cluster\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total, cluster)\",\n        \"refresh\": 2,\n        \"description\": \"Series without the label cluster show with every choice.\"\n      },\n      {\n        \"name\": \"namespace\",\n        \"label\": \"Namespace\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\"}, namespace)\",\n        \"refresh\": 2\n      },\n      {\n        \"name\": \"stream\",\n        \"label\": \"Stream\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}, stream)\",\n        \"refresh\": 2\n      }\n    ]\n  },\n  \"panels\": [\n    {\n      \"id\": 1,\n      \"title\": \"Load of each shard\",\n      \"type\": \"heatmap\",\n      \"description\": \"Written and throttled records, in percent of what AWS allows: 1 MiB and 1,000 records a second. Above 100 %, the shard throttles. If one shard is much hotter than the others, split it.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 0,\n        \"w\": 24,\n        \"h\": 10\n      },\n      \"fieldConfig\": {\n        \"defaults\": {},\n        \"overrides\": []\n      },\n      \"options\": {\n        \"calculate\": false,\n        \"cellGap\": 1,\n        \"cellValues\": {\n          \"unit\": \"percentunit\"\n        },\n        \"rowsFrame\": {\n          \"layout\": \"auto\"\n        },\n        \"yAxis\": {\n          \"axisPlacement\": \"left\"\n        },\n        \"color\": {\n          \"mode\": \"scheme\",\n          \"scheme\": \"Oranges\",\n          \"fill\": \"dark-orange\",\n          \"scale\": \"exponential\",\n          \"exponent\": 0.5,\n          \"steps\": 64,\n          \"reverse\": false,\n          \"min\": 0\n        },\n        \"legend\": {\n          \"show\": true\n        },\n        \"tooltip\": {\n          \"mode\": \"single\",\n          \"yHistogram\": false\n        },\n        \"exemplars\": {\n          \"color\": \"rgba(255,0,255,0.7)\"\n        },\n        \"filterValues\": {\n          \"le\": 1e-09\n        },\n        \"showValue\": \"never\"\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (shard) (\\n  label_replace(\\n    sum by (shard) (rate(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]) + rate(anabranch_shard_write_throttled_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval])) / 1048576,\\n    \\\"limit\\\", \\\"bytes\\\", \\\"\\\", \\\"\\\")\\n  or label_replace(\\n    sum by (shard) (rate(anabranch_shard_incoming_records_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]) + rate(anabranch_shard_write_throttled_records_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval])) / 1000,\\n    \\\"limit\\\", \\\"records\\\", \\\"\\\", \\\"\\\")\\n)\",\n          \"legendFormat\": \"{{shard}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 2,\n      \"title\": \"Accepted bytes by shard\",\n      \"type\": \"timeseries\",\n      \"description\": \"The line is the limit of AWS: 1 MiB a second.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 10,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"binBps\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 1048576\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (shard) (rate(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{shard}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 3,\n      \"title\": \"Accepted records by shard\",\n      \"type\": \"timeseries\",\n      \"description\": \"The line is the limit of AWS: 1,000 records a second.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 10,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"recps\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 1000\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (shard) (rate(anabranch_shard_incoming_records_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{shard}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 4,\n      \"title\": \"Throttled records by shard\",\n      \"type\": \"timeseries\",\n      \"description\": \"If only one shard throttles, split it. If this does not help, one partition key has too many records: spread them over several keys.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 18,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"recps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (shard) (rate(anabranch_shard_write_throttled_records_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{shard}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 5,\n      \"title\": \"Bytes read by shard\",\n      \"type\": \"timeseries\",\n      \"description\": \"By GetRecords. The line is the limit of AWS for all consumers together: 2 MiB a second.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 18,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"binBps\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 2097152\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (shard) (rate(anabranch_shard_outgoing_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{shard}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 6,\n      \"title\": \"Throttled reads by shard\",\n      \"type\": \"timeseries\",\n      \"description\": \"GetRecords calls that exceed the read limits of a shard: 2 MiB and five calls a second.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 26,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"reqps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (shard) (rate(anabranch_shard_read_throttled_calls_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"{{shard}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    }\n  ]\n}\n"
---
# Source: anabranch/templates/prometheus/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-stream
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: monitoring
    grafana_dashboard: "1"
data:
  stream.json: "{\n  \"uid\": \"anabranch-stream\",\n  \"title\": \"Anabranch / Stream\",\n  \"tags\": [\n    \"anabranch\"\n  ],\n  \"timezone\": \"\",\n  \"schemaVersion\": 39,\n  \"refresh\": \"10s\",\n  \"time\": {\n    \"from\": \"now-1h\",\n    \"to\": \"now\"\n  },\n  \"links\": [\n    {\n      \"type\": \"dashboards\",\n      \"title\": \"Anabranch\",\n      \"tags\": [\n        \"anabranch\"\n      ],\n      \"includeVars\": true,\n      \"keepTime\": true\n    }\n  ],\n  \"templating\": {\n    \"list\": [\n      {\n        \"name\": \"datasource\",\n        \"label\": \"Prometheus\",\n        \"type\": \"datasource\",\n        \"query\": \"prometheus\"\n      },\n      {\n        \"name\": \"cluster\",\n        \"label\": \"Cluster\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total, cluster)\",\n        \"refresh\": 2,\n        \"description\": \"Series without the label cluster show with every choice.\"\n      },\n      {\n        \"name\": \"namespace\",\n        \"label\": \"Namespace\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\"}, namespace)\",\n        \"refresh\": 2\n      },\n      {\n        \"name\": \"stream\",\n        \"label\": \"Stream\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}, stream)\",\n        \"refresh\": 2\n      }\n    ]\n  },\n  \"panels\": [\n    {\n      \"id\": 1,\n      \"title\": \"Bytes in\",\n      \"type\": \"timeseries\",\n      \"description\": \"Throttled bytes exceed the write limit of their shard. Producers send them again.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 0,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"binBps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (stream) (rate(anabranch_stream_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"accepted\",\n          \"interval\": \"1m\"\n        },\n        {\n          \"refId\": \"B\",\n          \"expr\": \"sum by (stream) (rate(anabranch_shard_write_throttled_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"throttled\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 2,\n      \"title\": \"Records in\",\n      \"type\": \"timeseries\",\n      \"description\": \"If records are throttled although the stream has enough shards, one partition key has too many of them: see the dashboard Shards.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 0,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"recps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (stream) (rate(anabranch_stream_incoming_records_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"accepted\",\n          \"interval\": \"1m\"\n        },\n        {\n          \"refId\": \"B\",\n          \"expr\": \"sum by (stream) (rate(anabranch_stream_write_throttled_records_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"throttled\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 3,\n      \"title\": \"Bytes out\",\n      \"type\": \"timeseries\",\n      \"description\": \"Fan-out is what SubscribeToShard sends.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 8,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"binBps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (stream) (rate(anabranch_stream_get_records_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"GetRecords\",\n          \"interval\": \"1m\"\n        },\n        {\n          \"refId\": \"B\",\n          \"expr\": \"sum by (stream) (rate(anabranch_stream_fan_out_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"fan-out\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 4,\n      \"title\": \"Throttled reads\",\n      \"type\": \"timeseries\",\n      \"description\": \"A shard allows five GetRecords calls a second for all its consumers. Use enhanced fan-out, or poll less often.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 8,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"reqps\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (stream) (rate(anabranch_stream_read_throttled_calls_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval]))\",\n          \"legendFormat\": \"calls\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 5,\n      \"title\": \"Consumer lag\",\n      \"type\": \"timeseries\",\n      \"description\": \"Age of the oldest record that a consumer has not processed. The line is the limit of the alert AnabranchConsumerLag.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 16,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 300\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          },\n          \"links\": [\n            {\n              \"title\": \"Show consumers and pipes\",\n              \"url\": \"/d/anabranch-consumers?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (consumer) (anabranch_consumer_lag_seconds{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"})\",\n          \"legendFormat\": \"{{consumer}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 6,\n      \"title\": \"Unprocessed records\",\n      \"type\": \"timeseries\",\n      \"description\": \"After the last checkpoint of each consumer.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 16,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show consumers and pipes\",\n              \"url\": \"/d/anabranch-consumers?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum by (consumer) (anabranch_consumer_lag_records{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"})\",\n          \"legendFormat\": \"{{consumer}}\"\n        }\n      ]\n    },\n    {\n      \"id\": 7,\n      \"title\": \"Iterator age\",\n      \"type\": \"timeseries\",\n      \"description\": \"Age of the records that GetRecords returns, for all consumers together. It is exact to steps of 1, 5, 15 and 60 seconds, 5 minutes, and 1 and 6 hours. The line is the limit of the alert AnabranchIteratorAge.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 24,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"thresholds\": {\n            \"mode\": \"absolute\",\n            \"steps\": [\n              {\n                \"color\": \"green\",\n                \"value\": null\n              },\n              {\n                \"color\": \"red\",\n                \"value\": 300\n              }\n            ]\n          },\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\",\n            \"thresholdsStyle\": {\n              \"mode\": \"dashed\"\n            }\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"histogram_quantile(0.5, sum by (le) (rate(anabranch_stream_iterator_age_seconds_bucket{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval])))\",\n          \"legendFormat\": \"p50\",\n          \"interval\": \"1m\"\n        },\n        {\n          \"refId\": \"B\",\n          \"expr\": \"histogram_quantile(0.99, sum by (le) (rate(anabranch_stream_iterator_age_seconds_bucket{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"}[$__rate_interval])))\",\n          \"legendFormat\": \"p99\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 8,\n      \"title\": \"Shards and load\",\n      \"type\": \"timeseries\",\n      \"description\": \"Load is the number of shards that the written records would fill. Empty if autoscaling is off for the stream.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 24,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          },\n          \"links\": [\n            {\n              \"title\": \"Show the autoscaler\",\n              \"url\": \"/d/anabranch-autoscaler?${datasource:queryparam}\u0026${cluster:queryparam}\u0026${namespace:queryparam}\u0026${__url_time_range}\"\n            }\n          ]\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max(anabranch_autoscaler_open_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"})\",\n          \"legendFormat\": \"open\"\n        },\n        {\n          \"refId\": \"B\",\n          \"expr\": \"max(anabranch_autoscaler_recommended_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"})\",\n          \"legendFormat\": \"recommended\"\n        },\n        {\n          \"refId\": \"C\",\n          \"expr\": \"max(anabranch_autoscaler_load_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=\\\"$stream\\\"})\",\n          \"legendFormat\": \"load\"\n        }\n      ]\n    }\n  ]\n}\n"
---
# Source: anabranch/templates/prometheus/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-usage
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: monitoring
    grafana_dashboard: "1"
data:
  usage.json: "{\n  \"uid\": \"anabranch-usage\",\n  \"title\": \"Anabranch / Usage and cost\",\n  \"tags\": [\n    \"anabranch\"\n  ],\n  \"timezone\": \"\",\n  \"schemaVersion\": 39,\n  \"refresh\": \"\",\n  \"time\": {\n    \"from\": \"now-30d\",\n    \"to\": \"now\"\n  },\n  \"links\": [\n    {\n      \"type\": \"dashboards\",\n      \"title\": \"Anabranch\",\n      \"tags\": [\n        \"anabranch\"\n      ],\n      \"includeVars\": true,\n      \"keepTime\": true\n    }\n  ],\n  \"templating\": {\n    \"list\": [\n      {\n        \"name\": \"datasource\",\n        \"label\": \"Prometheus\",\n        \"type\": \"datasource\",\n        \"query\": \"prometheus\"\n      },\n      {\n        \"name\": \"cluster\",\n        \"label\": \"Cluster\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total, cluster)\",\n        \"refresh\": 2,\n        \"description\": \"Series without the label cluster show with every choice.\"\n      },\n      {\n        \"name\": \"namespace\",\n        \"label\": \"Namespace\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\"}, namespace)\",\n        \"refresh\": 2\n      },\n      {\n        \"name\": \"streams\",\n        \"label\": \"Streams\",\n        \"type\": \"query\",\n        \"datasource\": {\n          \"type\": \"prometheus\",\n          \"uid\": \"${datasource}\"\n        },\n        \"query\": \"label_values(anabranch_shard_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}, stream)\",\n        \"refresh\": 2,\n        \"multi\": true,\n        \"includeAll\": true,\n        \"allValue\": \".*\",\n        \"current\": {\n          \"text\": \"All\",\n          \"value\": \"$__all\"\n        }\n      },\n      {\n        \"name\": \"price_put\",\n        \"label\": \"Price of a GiB put\",\n        \"type\": \"textbox\",\n        \"query\": \"0.04\",\n        \"current\": {\n          \"text\": \"0.04\",\n          \"value\": \"0.04\"\n        },\n        \"description\": \"An example. Enter your own price.\"\n      },\n      {\n        \"name\": \"price_read\",\n        \"label\": \"Price of a GiB read\",\n        \"type\": \"textbox\",\n        \"query\": \"0.02\",\n        \"current\": {\n          \"text\": \"0.02\",\n          \"value\": \"0.02\"\n        },\n        \"description\": \"An example. Enter your own price.\"\n      },\n      {\n        \"name\": \"price_volume\",\n        \"label\": \"Price of a GiB-month on volumes\",\n        \"type\": \"textbox\",\n        \"query\": \"0.08\",\n        \"current\": {\n          \"text\": \"0.08\",\n          \"value\": \"0.08\"\n        },\n        \"description\": \"An example. Enter your own price.\"\n      },\n      {\n        \"name\": \"price_bucket\",\n        \"label\": \"Price of a GiB-month in the bucket\",\n        \"type\": \"textbox\",\n        \"query\": \"0.02\",\n        \"current\": {\n          \"text\": \"0.02\",\n          \"value\": \"0.02\"\n        },\n        \"description\": \"An example. Enter your own price.\"\n      }\n    ]\n  },\n  \"panels\": [\n    {\n      \"id\": 1,\n      \"title\": \"Total cost\",\n      \"type\": \"stat\",\n      \"description\": \"The selected streams in the selected time, at the prices above.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 0,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"none\",\n          \"min\": 0,\n          \"decimals\": 2,\n          \"color\": {\n            \"mode\": \"fixed\",\n            \"fixedColor\": \"blue\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"reduceOptions\": {\n          \"calcs\": [\n            \"lastNotNull\"\n          ]\n        },\n        \"orientation\": \"horizontal\"\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sum(label_replace(sum by (stream) (increase(anabranch_stream_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])) * $price_put, \\\"part\\\", \\\"put\\\", \\\"\\\", \\\"\\\") or label_replace(sum by (stream) (increase(anabranch_stream_get_records_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])) * $price_read, \\\"part\\\", \\\"polled\\\", \\\"\\\", \\\"\\\") or label_replace(sum by (stream) (increase(anabranch_stream_fan_out_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])) * $price_read, \\\"part\\\", \\\"pushed\\\", \\\"\\\", \\\"\\\") or label_replace(sum_over_time(max by (stream) (anabranch_stream_volume_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})[$__range:$__interval]) * $__interval_ms / (730 * 3600 * 1000) * $price_volume, \\\"part\\\", \\\"volumes\\\", \\\"\\\", \\\"\\\") or label_replace(sum_over_time(max by (stream) (anabranch_stream_bucket_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})[$__range:$__interval]) * $__interval_ms / (730 * 3600 * 1000) * $price_bucket, \\\"part\\\", \\\"bucket\\\", \\\"\\\", \\\"\\\")) / 2^30\",\n          \"legendFormat\": \"total\",\n          \"interval\": \"1m\",\n          \"instant\": true,\n          \"range\": false\n        }\n      ],\n      \"maxDataPoints\": 1000\n    },\n    {\n      \"id\": 2,\n      \"title\": \"Cost by stream\",\n      \"type\": \"bargauge\",\n      \"description\": \"Bytes put, bytes read and storage. Deleted streams count for the time in which they existed.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 0,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"none\",\n          \"min\": 0,\n          \"decimals\": 2,\n          \"color\": {\n            \"mode\": \"fixed\",\n            \"fixedColor\": \"blue\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"reduceOptions\": {\n          \"calcs\": [\n            \"lastNotNull\"\n          ]\n        },\n        \"orientation\": \"horizontal\"\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sort_desc(sum by (stream) (label_replace(sum by (stream) (increase(anabranch_stream_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])) * $price_put, \\\"part\\\", \\\"put\\\", \\\"\\\", \\\"\\\") or label_replace(sum by (stream) (increase(anabranch_stream_get_records_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])) * $price_read, \\\"part\\\", \\\"polled\\\", \\\"\\\", \\\"\\\") or label_replace(sum by (stream) (increase(anabranch_stream_fan_out_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])) * $price_read, \\\"part\\\", \\\"pushed\\\", \\\"\\\", \\\"\\\") or label_replace(sum_over_time(max by (stream) (anabranch_stream_volume_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})[$__range:$__interval]) * $__interval_ms / (730 * 3600 * 1000) * $price_volume, \\\"part\\\", \\\"volumes\\\", \\\"\\\", \\\"\\\") or label_replace(sum_over_time(max by (stream) (anabranch_stream_bucket_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})[$__range:$__interval]) * $__interval_ms / (730 * 3600 * 1000) * $price_bucket, \\\"part\\\", \\\"bucket\\\", \\\"\\\", \\\"\\\")) / 2^30)\",\n          \"legendFormat\": \"{{stream}}\",\n          \"interval\": \"1m\",\n          \"instant\": true,\n          \"range\": false\n        }\n      ],\n      \"maxDataPoints\": 1000\n    },\n    {\n      \"id\": 3,\n      \"title\": \"Bytes put\",\n      \"type\": \"bargauge\",\n      \"description\": \"Accepted records in the selected time.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 8,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"bytes\",\n          \"min\": 0,\n          \"decimals\": 2,\n          \"color\": {\n            \"mode\": \"fixed\",\n            \"fixedColor\": \"blue\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"reduceOptions\": {\n          \"calcs\": [\n            \"lastNotNull\"\n          ]\n        },\n        \"orientation\": \"horizontal\"\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sort_desc(sum by (stream) (increase(anabranch_stream_incoming_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])))\",\n          \"legendFormat\": \"{{stream}}\",\n          \"interval\": \"1m\",\n          \"instant\": true,\n          \"range\": false\n        }\n      ],\n      \"maxDataPoints\": 1000\n    },\n    {\n      \"id\": 4,\n      \"title\": \"Bytes read\",\n      \"type\": \"bargauge\",\n      \"description\": \"GetRecords and SubscribeToShard in the selected time.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 8,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"bytes\",\n          \"min\": 0,\n          \"decimals\": 2,\n          \"color\": {\n            \"mode\": \"fixed\",\n            \"fixedColor\": \"blue\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"reduceOptions\": {\n          \"calcs\": [\n            \"lastNotNull\"\n          ]\n        },\n        \"orientation\": \"horizontal\"\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sort_desc(sum by (stream) (label_replace(sum by (stream) (increase(anabranch_stream_get_records_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])), \\\"part\\\", \\\"polled\\\", \\\"\\\", \\\"\\\") or label_replace(sum by (stream) (increase(anabranch_stream_fan_out_bytes_total{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}[$__range])), \\\"part\\\", \\\"pushed\\\", \\\"\\\", \\\"\\\")))\",\n          \"legendFormat\": \"{{stream}}\",\n          \"interval\": \"1m\",\n          \"instant\": true,\n          \"range\": false\n        }\n      ],\n      \"maxDataPoints\": 1000\n    },\n    {\n      \"id\": 5,\n      \"title\": \"Storage in GiB-months\",\n      \"type\": \"bargauge\",\n      \"description\": \"A month has 730 hours. Times without a measurement count as empty.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 16,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"none\",\n          \"min\": 0,\n          \"decimals\": 2,\n          \"color\": {\n            \"mode\": \"fixed\",\n            \"fixedColor\": \"blue\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"reduceOptions\": {\n          \"calcs\": [\n            \"lastNotNull\"\n          ]\n        },\n        \"orientation\": \"horizontal\"\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"sort_desc((label_replace(sum_over_time(max by (stream) (anabranch_stream_volume_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})[$__range:$__interval]) * $__interval_ms / (730 * 3600 * 1000), \\\"part\\\", \\\"volumes\\\", \\\"\\\", \\\"\\\") or label_replace(sum_over_time(max by (stream) (anabranch_stream_bucket_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})[$__range:$__interval]) * $__interval_ms / (730 * 3600 * 1000), \\\"part\\\", \\\"bucket\\\", \\\"\\\", \\\"\\\")) / 2^30)\",\n          \"legendFormat\": \"{{stream}}, {{part}}\",\n          \"interval\": \"1m\",\n          \"instant\": true,\n          \"range\": false\n        }\n      ],\n      \"maxDataPoints\": 1000\n    },\n    {\n      \"id\": 6,\n      \"title\": \"Stored bytes\",\n      \"type\": \"timeseries\",\n      \"description\": \"Volumes count each replica. The bucket has one compressed copy.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 16,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"bytes\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"label_replace(max by (stream) (anabranch_stream_volume_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}), \\\"part\\\", \\\"volumes\\\", \\\"\\\", \\\"\\\") or label_replace(max by (stream) (anabranch_stream_bucket_bytes{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"}), \\\"part\\\", \\\"bucket\\\", \\\"\\\", \\\"\\\")\",\n          \"legendFormat\": \"{{stream}}, {{part}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 7,\n      \"title\": \"Retained records\",\n      \"type\": \"timeseries\",\n      \"description\": \"In open and closed shards.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 24,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_stream_retained_records{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})\",\n          \"legendFormat\": \"{{stream}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 8,\n      \"title\": \"Age of the oldest record\",\n      \"type\": \"timeseries\",\n      \"description\": \"It grows until it reaches the retention period.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 12,\n        \"y\": 24,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"s\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"time() - max by (stream) (anabranch_stream_oldest_record_timestamp_seconds{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})\",\n          \"legendFormat\": \"{{stream}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    },\n    {\n      \"id\": 9,\n      \"title\": \"Shards that are not fully counted\",\n      \"type\": \"timeseries\",\n      \"description\": \"While a pod or the bucket does not answer, the sizes and their cost are too low.\",\n      \"datasource\": {\n        \"type\": \"prometheus\",\n        \"uid\": \"${datasource}\"\n      },\n      \"gridPos\": {\n        \"x\": 0,\n        \"y\": 32,\n        \"w\": 12,\n        \"h\": 8\n      },\n      \"fieldConfig\": {\n        \"defaults\": {\n          \"unit\": \"short\",\n          \"min\": 0,\n          \"custom\": {\n            \"fillOpacity\": 10,\n            \"showPoints\": \"never\"\n          }\n        },\n        \"overrides\": []\n      },\n      \"options\": {\n        \"legend\": {\n          \"showLegend\": true,\n          \"displayMode\": \"list\",\n          \"placement\": \"bottom\"\n        },\n        \"tooltip\": {\n          \"mode\": \"multi\",\n          \"sort\": \"desc\"\n        }\n      },\n      \"targets\": [\n        {\n          \"refId\": \"A\",\n          \"expr\": \"max by (stream) (anabranch_stream_size_unknown_shards{cluster=~\\\"$cluster|\\\", namespace=\\\"$namespace\\\", stream=~\\\"$streams\\\", stream!~\\\"anabranch[.]internal[.].*\\\"})\",\n          \"legendFormat\": \"{{stream}}\",\n          \"interval\": \"1m\"\n        }\n      ]\n    }\n  ]\n}\n"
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
              - anabranch-worker-metrics.kinesis.svc
              - anabranch-operator-metrics.kinesis.svc
          - type: AAAA
            port: 9567
            refresh_interval: 5s
            names:
              - anabranch-gateway-metrics.kinesis.svc
              - anabranch-shard-metrics.kinesis.svc
              - anabranch-worker-metrics.kinesis.svc
              - anabranch-operator-metrics.kinesis.svc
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
# Source: anabranch/templates/worker/function-defaults.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-function-defaults
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
data:
  AWS_DEFAULT_REGION: "us-east-1"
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
    resourceNames: ["anabranch-internal-tls"]
    # Create and patch, to restore it after a deletion.
    verbs: [get, update, create, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: ["anabranch-internal-tls"]
    verbs: [get, update]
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
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [list]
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
# Source: anabranch/templates/worker/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
rules:
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [get, list, watch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/status]
    verbs: [patch]
  # Passwords and keys of sources and targets.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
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
    namespace: kinesis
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
    namespace: kinesis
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
    namespace: kinesis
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
    namespace: kinesis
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
# Source: anabranch/templates/worker/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-worker
subjects:
  - kind: ServiceAccount
    name: anabranch-worker
    namespace: kinesis
---
# Source: anabranch/templates/gateway/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: kinesis
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    # Pods accept plain text as soon as a rollback or an upgrade removes this label.
    anabranch.dev/internal-tls: managed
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
  name: anabranch-worker-metrics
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
    app.kubernetes.io/component: worker
  ports:
    - {name: admin, port: 9567}
---
# Source: anabranch/templates/prometheus/prometheus.yaml
apiVersion: v1
kind: Service
metadata:
  name: anabranch-operator-metrics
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
    app.kubernetes.io/component: operator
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
  replicas: 1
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
            - --account-id=000000000000
            - --region=us-east-1
            - --token-key-file=/etc/anabranch/token/key
            - --state-dir=/var/run/anabranch
            - --allow-anonymous
          env:
            - {name: ANABRANCH_LOG_FORMAT, value: text}
            - {name: MALLOC_ARENA_MAX, value: "4"}
            - {name: GLIBC_TUNABLES, value: "glibc.malloc.tcache_count=128:glibc.malloc.hugetlb=1"}
            - {name: ANABRANCH_GENERATE_TOKEN_KEY, value: anabranch-token-key}
            - {name: ANABRANCH_CHANNELS, value: "true"}
            - {name: ANABRANCH_DEFAULT_POOL, value: "shared"}
            - {name: ANABRANCH_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: ANABRANCH_INTERNAL_TLS_DIR, value: /etc/anabranch/internal-tls}
            - {name: ANABRANCH_INTERNAL_TLS_MODE, value: Auto}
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
      volumes:
        # Cache of the custom resources and access keys, for a container that restarts while the Kubernetes API is unavailable. It
        # is in memory and is deleted with the pod.
        - name: state
          emptyDir: {medium: Memory, sizeLimit: 128Mi}
        - name: token
          secret: {secretName: anabranch-token-key, defaultMode: 0440}
        - name: internal-tls
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: "anabranch-internal-tls"
                  items:
                    - {key: ca.crt, path: ca.crt}
                    - {key: tls.crt, path: tls.crt}
                    - {key: tls.key, path: tls.key}
              - configMap:
                  name: "anabranch-internal-tls"
                  items: [{key: mode, path: mode}]
---
# Source: anabranch/templates/operator/deployment.yaml
apiVersion: apps/v1
kind: Deployment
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
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/part-of: anabranch
    spec:
      serviceAccountName: anabranch-operator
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
              app.kubernetes.io/component: operator
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: operator
      containers:
        - name: operator
          image: localhost/anabranch:0.7.0
          imagePullPolicy: IfNotPresent
          command: [anabranch-operator]
          args:
            - --namespace=kinesis
            - --admin-listen=[::]:9567
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: MALLOC_ARENA_MAX, value: "2"}
            - {name: ANABRANCH_WATCH, value: Namespace}
            # Settings of this namespace.
            - {name: ANABRANCH_ACCOUNT_ID, value: "000000000000"}
            - {name: ANABRANCH_FUNCTION_RESOURCES, value: "{\"requests\":{\"cpu\":\"100m\"}}"}
            - {name: ANABRANCH_IMAGE_PULL_POLICY, value: "IfNotPresent"}
            - {name: ANABRANCH_INTERNAL_TLS_MANAGED, value: "true"}
            - {name: ANABRANCH_INTERNAL_TLS_MODE, value: "Auto"}
            - {name: ANABRANCH_INTERNAL_TLS_NAME, value: "shard.anabranch"}
            - {name: ANABRANCH_INTERNAL_TLS_SECRET, value: "anabranch-internal-tls"}
            - {name: ANABRANCH_LOG_FORMAT, value: "text"}
            - {name: ANABRANCH_NETWORK_POLICIES, value: "false"}
            - {name: ANABRANCH_POD_LISTEN_ADDRESS, value: "::"}
            - {name: ANABRANCH_POD_USER, value: "65532"}
            - {name: ANABRANCH_PROMETHEUS_SERVICE, value: "anabranch-prometheus"}
            - {name: ANABRANCH_REBALANCE_AFTER, value: "60"}
            - {name: ANABRANCH_REGION, value: "us-east-1"}
            - {name: ANABRANCH_REPLACE_AFTER, value: "600"}
            - {name: ANABRANCH_SHARD_IMAGE, value: "localhost/anabranch:0.7.0"}
            - {name: ANABRANCH_SHARD_RESOURCES, value: "{\"requests\":{\"cpu\":\"100m\",\"memory\":\"256Mi\"}}"}
            - {name: ANABRANCH_SHARD_SERVICE_ACCOUNT, value: "anabranch-shard"}
            - {name: ANABRANCH_CERTIFICATES_DIR, value: /run/anabranch/certificates}
            - {name: ANABRANCH_PROMETHEUS_URL, value: ""}
          ports:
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
          resources:
            limits:
              memory: 768Mi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: certificates, mountPath: /run/anabranch}
      volumes:
        - {name: certificates, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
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
# Source: anabranch/templates/worker/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: worker
  template:
    metadata:
      labels:
        app.kubernetes.io/component: worker
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/part-of: anabranch
    spec:
      serviceAccountName: "anabranch-worker"
      terminationGracePeriodSeconds: 30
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
              app.kubernetes.io/component: worker
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: worker
      containers:
        - name: worker
          image: localhost/anabranch:0.7.0
          imagePullPolicy: IfNotPresent
          command: [anabranch]
          args:
            - worker
            - --namespace=kinesis
            - --pod-name=$(POD_NAME)
            - --admin-listen=[::]:9567
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ANABRANCH_LOG_FORMAT, value: text}
            - {name: MALLOC_ARENA_MAX, value: "2"}
            - {name: ANABRANCH_ENDPOINT, value: "http://kinesis.kinesis:80"}
            - {name: AWS_REGION, value: "us-east-1"}
            # With allowAnonymous, any credentials work.
            - {name: AWS_ACCESS_KEY_ID, value: anybody}
            - {name: AWS_SECRET_ACCESS_KEY, value: anything}
          ports:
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
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
---
# Source: anabranch/templates/zz-notes.yaml
# anabranch 0.7.0 is installed in namespace kinesis with account 000000000000, region us-east-1.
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
# kubectl port-forward -n kinesis service/kinesis 4567:80 &
# export AWS_ACCESS_KEY_ID=anybody AWS_SECRET_ACCESS_KEY=anything
# export AWS_REGION=us-east-1 AWS_DEFAULT_REGION=us-east-1 AWS_ENDPOINT_URL_KINESIS=http://127.0.0.1:4567
# printf hello | aws kinesis put-record --stream-name clicks --partition-key me --data fileb:///dev/stdin
#
# 3. In pods, only set the endpoint URL:
#
# AWS_ENDPOINT_URL_KINESIS=http://kinesis.kinesis.svc
#
# Show and test the installation:
#
# kubectl get datastreams,shards,reshards,shardpools -n kinesis
# kubectl explain datastream.spec
# helm test -n kinesis anabranch
#
# WARNING: allowAnonymous is on. Anyone who can reach the Service can read, write and delete all streams.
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
