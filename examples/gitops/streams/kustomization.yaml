apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: streams
resources: [orders.yaml, audit.yaml]
patches:
  # A pruned queue or pipe loses its position unless the revert comes within a day. A reshard would run again.
  - target: {group: anabranch.dev, kind: Queue|Pipe|Reshard}
    patch: |
      apiVersion: anabranch.dev/v1alpha1
      kind: Any
      metadata:
        name: any
        annotations:
          argocd.argoproj.io/sync-options: Prune=false,Delete=false
          kustomize.toolkit.fluxcd.io/prune: disabled
  # Argo CD creates these when their stream is ready.
  - target: {group: anabranch.dev, kind: Queue|Pipe|Reshard|StreamConsumer}
    patch: |
      apiVersion: anabranch.dev/v1alpha1
      kind: Any
      metadata:
        name: any
        annotations:
          argocd.argoproj.io/sync-wave: "1"
