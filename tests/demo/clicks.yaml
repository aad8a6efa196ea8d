apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: clicks}
spec:
  pool: shared
  replication: {factor: 3}
  autoscaling:
    minShards: 1
    maxShards: 16
    behavior:
      scaleDown: {stabilizationWindowSeconds: 60}   # to watch a merge; the default is four hours
