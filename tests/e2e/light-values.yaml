# One replica and small requests, so that two cores carry several installations at once.
operator:
  replicas: 1
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {memory: 256Mi}
gateway:
  defaultReplicationFactor: 1
  resources:
    requests: &small {cpu: 50m, memory: 64Mi}
worker:
  replicas: 1
  resources: {requests: *small}
pool:
  minReplicas: 1
  resources:
    requests: {cpu: 50m, memory: 128Mi}
defaultResources:
  shard: {requests: *small}
  function: {requests: *small}
