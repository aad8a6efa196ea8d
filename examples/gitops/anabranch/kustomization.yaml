apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: streams
resources: [release.yaml]
configMapGenerator:
  - name: anabranch-values
    files: [values.yaml]
    options:
      disableNameSuffixHash: true
      labels: {reconcile.fluxcd.io/watch: Enabled}
