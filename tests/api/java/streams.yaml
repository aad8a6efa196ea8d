# The server has no limits. These streams have a write limit, so that a warm throughput of 8 MiB/s needs 16 shards.
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: wide-polling}
spec: {shards: 1, shardLimits: {writeBytesPerSecond: 512Ki}}
---
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: wide-fan-out}
spec: {shards: 1, shardLimits: {writeBytesPerSecond: 512Ki}}
---
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: wide-kpl}
spec: {shards: 1, shardLimits: {writeBytesPerSecond: 512Ki}}
