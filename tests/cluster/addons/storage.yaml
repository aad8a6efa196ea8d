apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
provisioner: anabranch.dev/test-volumes
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
---
# These volumes are created before their pods have a node, so they belong to no zone.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: regional
provisioner: anabranch.dev/test-volumes
reclaimPolicy: Delete
volumeBindingMode: Immediate
allowVolumeExpansion: true
