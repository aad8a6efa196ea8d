# Posts get a sentiment on their way into PostgreSQL.
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: posts}
spec: {shards: 2}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: posts}
spec:
  stream: posts
  transform: {image: registry.example.com/sentiment:1, args: [app.handler]}
  to:
    postgresql: {url: postgresql://app@database/app, table: posts}
