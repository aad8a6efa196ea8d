apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: orders}
spec:
  pool: shared
  shards: 1
  autoscaling: {minShards: 1, maxShards: 16}
  retention: 7d
  replication: {factor: 3}
  deletionPolicy: Retain
---
apiVersion: anabranch.dev/v1alpha1
kind: StreamConsumer
metadata: {name: billing}
spec: {stream: orders}
---
apiVersion: anabranch.dev/v1alpha1
kind: Queue
metadata: {name: shipping}
spec:
  stream: orders
  startingPosition: {type: TrimHorizon}
