# Your values, on top of the chart's values-production.yaml. The image has no tag, so it follows the version of the chart.
accountId: "123456789012"
region: eu-central-1
image:
  repository: registry.example/anabranch
pool:
  storage: {size: 500Gi}
