# Clicks in a shop arrive as Avro, and get the step of a purchase that they belong to, on their way into PostgreSQL.
apiVersion: v1
kind: ConfigMap
metadata: {name: click-schemas}
data:
  click.avsc: |
    {"type": "record", "name": "Click", "fields": [
      {"name": "session_id", "type": "string"},
      {"name": "event", "type": "string"},
      {"name": "timestamp", "type": {"type": "long", "logicalType": "local-timestamp-millis"}},
      {"name": "platform", "type": {"type": "enum", "name": "Platform", "symbols": ["desktop", "mobile", "tablet"]}}]}
---
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: clicks}
spec:
  shards: 2
  format: {type: Avro, schemas: click-schemas}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: clicks}
spec:
  stream: clicks
  decode: Json
  transform: {image: registry.example.com/clicks:1, args: [app.handler]}
  to:
    postgresql: {url: postgresql://app@database/app, table: clicks}
