apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: anabranch, namespace: flux-system}
spec:
  interval: 5m
  sourceRef: {kind: GitRepository, name: flux-system}
  path: ./anabranch
  prune: true
  wait: true
  timeout: 30m
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: streams, namespace: flux-system}
spec:
  dependsOn: [{name: anabranch}]
  interval: 5m
  sourceRef: {kind: GitRepository, name: flux-system}
  path: ./streams
  prune: true
  wait: true
  timeout: 5m
