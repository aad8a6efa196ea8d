# Payments that differ from earlier ones become alerts.
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: payments}
spec: {shards: 1}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: unusual-payments}
spec:
  stream: payments
  transform: {image: registry.example.com/cards:1, args: [app.handler]}
  to:
    alertmanager: {url: "http://alertmanager:9093"}
