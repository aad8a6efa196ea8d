apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: anabranch, namespace: argocd}
spec:
  project: default
  destination: {server: "https://kubernetes.default.svc", namespace: streams}
  sources:
    - repoURL: https://git.example/mirrors/anabranch.git
      targetRevision: v0.7.0
      path: charts/anabranch
      helm:
        valueFiles: [values-production.yaml, $platform/anabranch/values.yaml]
        # The chart's Job creates and updates the CRDs, and keeps the newer ones in a rollback.
        skipCrds: true
    - repoURL: https://git.example/platform.git
      targetRevision: main
      ref: platform
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    syncOptions: [ServerSideApply=true, SkipDryRunOnMissingResource=true]
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: streams, namespace: argocd}
spec:
  project: default
  destination: {server: "https://kubernetes.default.svc", namespace: streams}
  source:
    repoURL: https://git.example/platform.git
    targetRevision: main
    path: streams
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    syncOptions: [ServerSideApply=true]
    # The first sync fails until the other application has created the CRDs.
    retry: {limit: 10}
