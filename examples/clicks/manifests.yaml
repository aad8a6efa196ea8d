# Clicks in a shop get the step of a purchase that they belong to, on their way into PostgreSQL.
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: clicks}
spec: {shards: 2}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: clicks}
spec:
  stream: clicks
  transform: {image: registry.example.com/clicks:1, args: [app.handler]}
  to:
    postgresql: {url: postgresql://app@database/app, table: clicks}
