# A starting point for production: three zones, three replicas, and TLS on every connection that carries records to or
# between the gateways, the workers and the shard pods. docs/deploy/production.md lists what must exist before the installation.
#
#   helm install anabranch charts/anabranch -f charts/anabranch/values-production.yaml -f your-values.yaml

operator:
  replicas: 2
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 768Mi}

gateway:
  # Two in each zone, because the Service sends a client only to the gateways of its own zone.
  replicas: 6
  defaultReplicationFactor: 3
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 512Mi}

worker:
  replicas: 2
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 1Gi}

service:
  preferSameZone: true

tls:
  secretName: anabranch-tls
  only: true

internalTls:
  managed: true

pool:
  minReplicas: 3
  onePodPerNode: true
  requiredZones: 3
  storage:
    size: 100Gi
  resources: &shard
    requests: {cpu: 1, memory: 2Gi}
    limits: {memory: 2Gi}

defaultResources:
  shard: *shard
  function:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

networkPolicy:
  # The pods of this namespace, and of namespaces with this label.
  clients:
    - podSelector: {}
    - namespaceSelector: {matchLabels: {anabranch.dev/client: "true"}}
  monitoring:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
