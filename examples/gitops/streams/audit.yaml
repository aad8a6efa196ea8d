apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: audit}
spec:
  pool: shared
  shards: 1
  retention: 365d
  replication: {factor: 3}
  deletionPolicy: Retain
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: orders-to-audit}
spec:
  stream: orders
  to:
    stream: {name: audit}
