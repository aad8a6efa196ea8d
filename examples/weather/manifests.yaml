# The readings of weather stations become Parquet files. Strong gusts become alerts.
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: weather}
spec: {shards: 3}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: weather-files}
spec:
  stream: weather
  batch: {window: 5s}
  to:
    s3: {bucket: records, endpoint: "http://store", credentials: store, format: Parquet, partitionBy: [origin]}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: storms}
spec:
  stream: weather
  filter: [{data: {wind_gust: [{numeric: [">", 46]}]}}]
  transform: {image: registry.example.com/storms:1, args: [app.handler]}
  to:
    alertmanager: {url: "http://alertmanager:9093"}
---
apiVersion: v1
kind: Secret
metadata: {name: store}
stringData: {AWS_ACCESS_KEY_ID: access, AWS_SECRET_ACCESS_KEY: secret}
