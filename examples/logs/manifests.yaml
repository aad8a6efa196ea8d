# The lines of a web server's access log become documents in OpenSearch.
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: logs}
spec: {shards: 2}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: logs}
spec:
  stream: logs
  batch: {records: 1000}
  transform: {image: registry.example.com/logs:1, args: [app.handler]}
  to:
    opensearch: {url: "http://opensearch:9200", index: logs}
