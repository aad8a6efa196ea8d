# What the defaults cannot assume: three zones, larger sizes, a certificate for clients, and the namespaces that may connect.
# docs/deploy/production.md lists what must exist before the installation.
#
#   helm install anabranch charts/anabranch -f charts/anabranch/values-production.yaml -f your-values.yaml

operator:
  resources:
    requests: {cpu: 250m, memory: 256Mi}

gateway:
  # Two in each zone, because the Service sends a client only to the gateways of its own zone.
  replicas: 6
  resources:
    requests: {cpu: 250m, memory: 512Mi}

worker:
  resources:
    requests: {cpu: 250m, memory: 512Mi}

service:
  preferSameZone: true

tls:
  secretName: anabranch-tls
  only: true

internalTls:
  managed: true

pool:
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
