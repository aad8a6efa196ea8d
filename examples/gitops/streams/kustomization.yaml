apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: streams
resources: [orders.yaml, audit.yaml]
patches:
  # A deleted queue or pipe loses its position, and a revert does not bring it back.
  - target: {group: anabranch.dev, kind: Queue|Pipe}
    patch: |
      apiVersion: anabranch.dev/v1alpha1
      kind: Any
      metadata:
        name: any
        annotations:
          argocd.argoproj.io/sync-options: Prune=false,Delete=false
          kustomize.toolkit.fluxcd.io/prune: disabled
  # Argo CD creates the readers of a stream when the stream is ready.
  - target: {group: anabranch.dev, kind: Queue|Pipe|StreamConsumer}
    patch: |
      apiVersion: anabranch.dev/v1alpha1
      kind: Any
      metadata:
        name: any
        annotations:
          argocd.argoproj.io/sync-wave: "1"
