apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: {name: anabranch}
spec:
  interval: 1h
  url: https://git.example/mirrors/anabranch.git
  ref: {tag: v0.7.0}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: anabranch
  # A prune would uninstall the gateways.
  annotations: {kustomize.toolkit.fluxcd.io/prune: disabled}
spec:
  interval: 5m
  # An upgrade waits until all pods of the pool have restarted.
  timeout: 30m
  chart:
    spec:
      sourceRef: {kind: GitRepository, name: anabranch}
      chart: charts/anabranch
      valuesFiles: [charts/anabranch/values.yaml, charts/anabranch/values-production.yaml]
  valuesFrom:
    - {kind: ConfigMap, name: anabranch-values}
  # The chart's Job updates the CRDs, and keeps the newer ones in a rollback.
  upgrade: {crds: Skip}
  driftDetection:
    mode: enabled
    # A correction would undo the rotation of a generated key.
    ignore:
      - {paths: [""], target: {kind: Secret}}
