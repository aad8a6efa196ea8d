apiVersion: v2
name: anabranch
description: "Kinesis Data Streams for your own Kubernetes cluster: apply a DataStream, talk to it with any AWS SDK"
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.30.0-0"
keywords: [kinesis, streaming, aws, rocksdb, raft]
annotations:
  artifacthub.io/license: Apache-2.0
