---
# Source: anabranch/templates/gateway/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: gateway
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - {port: kinesis, protocol: TCP}
    - ports:
        - {port: admin, protocol: TCP}
    # A gateway that is cut off from the shard pods asks the others whether they are too.
    - ports: [{port: admin, protocol: TCP}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
    # The operator checks whether the node of a gateway is lost.
    - ports: [{port: admin, protocol: TCP}]
      from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kinesis}}
          podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: operator}}
  egress:
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
    - ports: [{port: 4569, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: shard}}
    - ports: [{port: 9567, protocol: TCP}]
      to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
---
# Source: anabranch/templates/operator/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: operator
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - {port: admin, protocol: TCP}
  egress:
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
    # The check whether the node of a gateway is lost.
    - ports: [{port: 9567, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: gateway}}
    # State and load of shard pods.
    - ports: [{port: 4569, protocol: TCP}, {port: 9567, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: shard}}
---
# Source: anabranch/templates/worker/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: worker
  # Egress is not limited, because the targets of pipes can be anywhere.
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: admin, protocol: TCP}
---
# Source: anabranch/templates/gateway/disruption.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
spec:
  maxUnavailable: 1
  # Otherwise pods that are not ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: gateway
---
# Source: anabranch/templates/operator/disruption.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
spec:
  maxUnavailable: 1
  # Otherwise pods that are not ready would block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: operator
---
# Source: anabranch/templates/gateway/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-operator
  namespace: kinesis
  # Kept for the operator's last requests: see removal-rbac.yaml.
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
---
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-shard
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
---
# Source: anabranch/templates/worker/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
---
# Source: anabranch/templates/credentials.yaml
apiVersion: v1
kind: Secret
metadata:
  name: anabranch-credentials
  namespace: kinesis
  # Applications use the key, so it is kept when the release is uninstalled.
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    anabranch.dev/credentials: "true"
type: Opaque
stringData:
  accessKeyId: "AKIAEXAMPLEEXAMPLE00"
  secretAccessKey: "made-up-for-a-snapshot"
  userName: administrator
---
# Source: anabranch/templates/gateway/token-key.yaml
apiVersion: v1
kind: Secret
metadata:
  name: anabranch-token-key
  namespace: kinesis
  # Consumers hold iterators of the streams that outlive the release, so it is kept when the release is uninstalled.
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
type: Opaque
stringData:
  key: "made-up-for-a-snapshot-made-up-for-a-snapshot"
---
# Source: anabranch/templates/internal-tls.yaml
apiVersion: v1
kind: Secret
metadata:
  name: anabranch-internal-tls
  namespace: kinesis
  # Shard pods mount it, and they outlive the release.
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: internal-tls
type: Opaque
---
# Source: anabranch/templates/installation.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-installation
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: installation
data:
  operator-namespace: kinesis
---
# Source: anabranch/templates/internal-tls.yaml
# Says whether pods accept plain text. It is not kept, so that an upgrade after a rollback does not start with an old answer.
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-internal-tls
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: internal-tls
---
# Source: anabranch/templates/worker/function-defaults.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-function-defaults
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
data:
  AWS_DEFAULT_REGION: "us-east-1"
---
# Source: anabranch/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kinesis-anabranch-view
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: users
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, pipes, queues, reshards, shardpools, shards, streamconsumers]
    verbs: [get, list, watch]
---
# Source: anabranch/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kinesis-anabranch-edit
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: users
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  # Only the operator writes shards and statuses.
  - apiGroups: [anabranch.dev]
    resources: [datastreams, pipes, queues, reshards, shardpools, streamconsumers]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/scale, shardpools/scale]
    verbs: [get, update, patch]
  # These roles can read the Secrets with access keys anyway.
  - apiGroups: [anabranch.dev]
    resources: [datastreams/records]
    verbs: [get, create]
---
# Source: anabranch/templates/gateway/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, streamconsumers, queues]
    verbs: [get, list, watch, create, patch, update, delete]
  # The pipes of channels. The admission policy allows a gateway no other targets.
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [list, watch, create, update, delete]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/status]
    verbs: [patch]
  - apiGroups: [anabranch.dev]
    resources: [reshards]
    verbs: [get, list, watch, create]
  - apiGroups: [anabranch.dev]
    resources: [shards]
    verbs: [get, list, watch]
  # Account settings (UpdateAccountSettings).
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [anabranch-account]
    verbs: [get, list, watch, patch]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  # The schemas that streams name in spec.format.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get]
  # Addresses of shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # Whether an operator runs, for the status.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [anabranch-operator]
    verbs: [get, list, watch]
  # Access keys. RBAC cannot restrict this to Secrets with a label, so do not store other Secrets in this namespace.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch]
  # The keys that the first gateway generates.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [anabranch-token-key, anabranch-credentials]
    verbs: [patch]
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
rules:
  # The spec of users: read it, and write finalizers.
  - apiGroups: [anabranch.dev]
    resources: [datastreams, streamconsumers]
    verbs: [get, list, watch, patch, update]
  - apiGroups: [anabranch.dev]
    resources: [queues]
    verbs: [get, list, watch]
  # The pool and shards of a stream, and reshards after a change of spec.shards.
  - apiGroups: [anabranch.dev]
    resources: [shardpools, shards, reshards]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/status, shardpools/status, shards/status, reshards/status, streamconsumers/status, queues/status]
    verbs: [get, patch, update]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/finalizers, shardpools/finalizers, shards/finalizers, reshards/finalizers, streamconsumers/finalizers]
    verbs: [update]
  # Pipes, and the pods of their functions.
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [get, list, watch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/status]
    verbs: [patch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/finalizers]
    verbs: [update]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, create, patch, delete]
  # Events. Only an event says why a StatefulSet cannot create a pod.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list, create, patch]
  # Shard pods and their Services, NetworkPolicies and disruption budgets.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch, update, delete]
  # Expansion and labels of volumes. The operator deletes a claim only after a move has emptied its volume.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  # Nodes and zones of shard pods, lost pods, rollouts, and pods of functions that crash.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, delete]
  # Addresses of shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, update, delete]
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator-leader
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch, update]
---
# Source: anabranch/templates/operator/rbac.yaml
# The certificate for TLS between pods. An operator in this namespace mounts it, unless it issues it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator-certificate
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["anabranch-internal-tls"]
    # Create and patch, to restore it after a deletion.
    verbs: [get, update, create, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: ["anabranch-internal-tls"]
    verbs: [get, update]
---
# Source: anabranch/templates/operator/removal-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator-removal
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams]
    verbs: [list, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [deletecollection]
  # Whether the namespace, the release or the operator is being deleted.
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: ["kinesis"]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [anabranch-installation]
    verbs: [get]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [list]
---
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-shard
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, shards, reshards, streamconsumers]
    verbs: [get, list, watch]
  # Addresses of the other shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
# Source: anabranch/templates/worker/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
rules:
  - apiGroups: [anabranch.dev]
    resources: [pipes]
    verbs: [get, list, watch]
  - apiGroups: [anabranch.dev]
    resources: [pipes/status]
    verbs: [patch]
  # Passwords and keys of sources and targets.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
  # Its own access key.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["anabranch-credentials"]
    verbs: [list, watch]
---
# Source: anabranch/templates/gateway/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-gateway
subjects:
  - kind: ServiceAccount
    name: anabranch-gateway
    namespace: kinesis
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator
subjects:
  - kind: ServiceAccount
    name: anabranch-operator
    namespace: kinesis
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-operator-leader
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator-leader
subjects:
  - kind: ServiceAccount
    name: anabranch-operator
    namespace: kinesis
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-operator-certificate
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator-certificate
subjects:
  - kind: ServiceAccount
    name: anabranch-operator
    namespace: kinesis
---
# Source: anabranch/templates/operator/removal-rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-operator-removal
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator-removal
subjects:
  - kind: ServiceAccount
    name: anabranch-operator
    namespace: kinesis
---
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-shard
  namespace: kinesis
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-shard
subjects:
  - kind: ServiceAccount
    name: anabranch-shard
    namespace: kinesis
---
# Source: anabranch/templates/worker/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-worker
subjects:
  - kind: ServiceAccount
    name: anabranch-worker
    namespace: kinesis
---
# Source: anabranch/templates/gateway/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: anabranch
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    # Pods accept plain text as soon as a rollback or an upgrade removes this label.
    anabranch.dev/internal-tls: managed
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
  ports:
    - name: kinesis
      port: 80
      targetPort: kinesis
      protocol: TCP
      appProtocol: http
---
# Source: anabranch/templates/gateway/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
spec:
  replicas: 2
  strategy:
    type: RollingUpdate
    # A new pod is ready before an old one is removed.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/part-of: anabranch
    spec:
      serviceAccountName: anabranch-gateway
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
      containers:
        - name: gateway
          image: localhost/anabranch:0.7.0
          imagePullPolicy: IfNotPresent
          command: [anabranch]
          args:
            - gateway
            - --listen=[::]:4567
            - --admin-listen=[::]:9567
            - --namespace=kinesis
            - --account-id=000000000000
            - --region=us-east-1
            - --token-key-file=/etc/anabranch/token/key
            - --state-dir=/var/run/anabranch
          env:
            - {name: ANABRANCH_LOG_FORMAT, value: json}
            - {name: MALLOC_ARENA_MAX, value: "4"}
            - {name: GLIBC_TUNABLES, value: "glibc.malloc.tcache_count=128:glibc.malloc.hugetlb=1"}
            - {name: ANABRANCH_GENERATE_TOKEN_KEY, value: anabranch-token-key}
            - {name: ANABRANCH_CHANNELS, value: "true"}
            - {name: ANABRANCH_GENERATE_CREDENTIALS, value: anabranch-credentials}
            - {name: ANABRANCH_DEFAULT_POOL, value: "shared"}
            - {name: ANABRANCH_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: ANABRANCH_INTERNAL_TLS_DIR, value: /etc/anabranch/internal-tls}
            - {name: ANABRANCH_INTERNAL_TLS_MODE, value: Auto}
            - {name: ANABRANCH_INTERNAL_TLS_NAME, value: "shard.anabranch"}
          ports:
            - {name: kinesis, containerPort: 4567}
            - {name: admin, containerPort: 9567}
          startupProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            # The pod receives requests until every node knows that it is terminating, so it keeps serving them.
            preStop: {sleep: {seconds: 5}}
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: state, mountPath: /var/run/anabranch}
            - {name: token, mountPath: /etc/anabranch/token, readOnly: true}
            - {name: internal-tls, mountPath: /etc/anabranch/internal-tls, readOnly: true}
      volumes:
        # Cache of the custom resources and access keys, for a container that restarts while the Kubernetes API is unavailable. It
        # is in memory and is deleted with the pod.
        - name: state
          emptyDir: {medium: Memory, sizeLimit: 128Mi}
        - name: token
          secret: {secretName: anabranch-token-key, defaultMode: 0440}
        - name: internal-tls
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: "anabranch-internal-tls"
                  items:
                    - {key: ca.crt, path: ca.crt}
                    - {key: tls.crt, path: tls.crt}
                    - {key: tls.key, path: tls.key}
              - configMap:
                  name: "anabranch-internal-tls"
                  items: [{key: mode, path: mode}]
---
# Source: anabranch/templates/operator/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/part-of: anabranch
    spec:
      serviceAccountName: anabranch-operator
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: operator
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: operator
      containers:
        - name: operator
          image: localhost/anabranch:0.7.0
          imagePullPolicy: IfNotPresent
          command: [anabranch-operator]
          args:
            - --namespace=kinesis
            - --admin-listen=[::]:9567
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: MALLOC_ARENA_MAX, value: "2"}
            - {name: ANABRANCH_WATCH, value: Namespace}
            # Settings of this namespace.
            - {name: ANABRANCH_ACCOUNT_ID, value: "000000000000"}
            - {name: ANABRANCH_FUNCTION_RESOURCES, value: "{\"requests\":{\"cpu\":\"100m\"}}"}
            - {name: ANABRANCH_IMAGE_PULL_POLICY, value: "IfNotPresent"}
            - {name: ANABRANCH_INTERNAL_TLS_MANAGED, value: "true"}
            - {name: ANABRANCH_INTERNAL_TLS_MODE, value: "Auto"}
            - {name: ANABRANCH_INTERNAL_TLS_NAME, value: "shard.anabranch"}
            - {name: ANABRANCH_INTERNAL_TLS_SECRET, value: "anabranch-internal-tls"}
            - {name: ANABRANCH_LOG_FORMAT, value: "json"}
            - {name: ANABRANCH_NETWORK_POLICIES, value: "true"}
            - {name: ANABRANCH_POD_LISTEN_ADDRESS, value: "::"}
            - {name: ANABRANCH_POD_USER, value: "65532"}
            - {name: ANABRANCH_REBALANCE_AFTER, value: "60"}
            - {name: ANABRANCH_REGION, value: "us-east-1"}
            - {name: ANABRANCH_REPLACE_AFTER, value: "600"}
            - {name: ANABRANCH_SHARD_IMAGE, value: "localhost/anabranch:0.7.0"}
            - {name: ANABRANCH_SHARD_RESOURCES, value: "{\"requests\":{\"cpu\":\"100m\",\"memory\":\"256Mi\"}}"}
            - {name: ANABRANCH_SHARD_SERVICE_ACCOUNT, value: "anabranch-shard"}
            - {name: ANABRANCH_CERTIFICATES_DIR, value: /run/anabranch/certificates}
            - {name: ANABRANCH_PROMETHEUS_URL, value: ""}
          ports:
            - {name: admin, containerPort: 9567}
          startupProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            limits:
              memory: 768Mi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: certificates, mountPath: /run/anabranch}
      volumes:
        - {name: certificates, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
---
# Source: anabranch/templates/worker/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: worker
  template:
    metadata:
      labels:
        app.kubernetes.io/component: worker
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/part-of: anabranch
    spec:
      serviceAccountName: "anabranch-worker"
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: worker
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: worker
      containers:
        - name: worker
          image: localhost/anabranch:0.7.0
          imagePullPolicy: IfNotPresent
          command: [anabranch]
          args:
            - worker
            - --namespace=kinesis
            - --pod-name=$(POD_NAME)
            - --admin-listen=[::]:9567
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ANABRANCH_LOG_FORMAT, value: json}
            - {name: MALLOC_ARENA_MAX, value: "2"}
            - {name: ANABRANCH_ENDPOINT, value: "http://anabranch.kinesis:80"}
            - {name: AWS_REGION, value: "us-east-1"}
            - name: AWS_ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: anabranch-credentials, key: accessKeyId, optional: true}}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: anabranch-credentials, key: secretAccessKey, optional: true}}
            - {name: ANABRANCH_CREDENTIALS_SECRET, value: "anabranch-credentials"}
          ports:
            - {name: admin, containerPort: 9567}
          startupProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
---
# Source: anabranch/templates/zz-notes.yaml
# anabranch 0.7.0 is installed in namespace kinesis with account 000000000000, region us-east-1.
#
# 1. Create a stream:
#
# kubectl apply -n kinesis -f - <<'END'
# apiVersion: anabranch.dev/v1alpha1
# kind: DataStream
# metadata: {name: clicks}
# spec:
#   shards: 4
#   pool: shared
# END
# kubectl wait -n kinesis --for=condition=Ready --timeout=120s datastream/clicks
#
# 2. Put a record from your machine:
#
# kubectl port-forward -n kinesis service/anabranch 4567:80 &
# export AWS_ACCESS_KEY_ID=$(kubectl get secret -n kinesis anabranch-credentials -o jsonpath='{.data.accessKeyId}' | base64 -d)
# export AWS_SECRET_ACCESS_KEY=$(kubectl get secret -n kinesis anabranch-credentials -o jsonpath='{.data.secretAccessKey}' | base64 -d)
# export AWS_REGION=us-east-1 AWS_DEFAULT_REGION=us-east-1 AWS_ENDPOINT_URL_KINESIS=http://127.0.0.1:4567
# printf hello | aws kinesis put-record --stream-name clicks --partition-key me --data fileb:///dev/stdin
#
# 3. In pods, only set the endpoint URL:
#
# AWS_ENDPOINT_URL_KINESIS=http://anabranch.kinesis.svc
#
# Show and test the installation:
#
# kubectl get datastreams,shards,reshards,shardpools -n kinesis
# kubectl explain datastream.spec
# helm test -n kinesis anabranch
#
# Clients connect without TLS. For production, set tls.secretName to a Secret of type kubernetes.io/tls.
#
---
# Source: anabranch/templates/pool.yaml
apiVersion: anabranch.dev/v1alpha1
kind: ShardPool
metadata:
  name: shared
  namespace: kinesis
  # Its pods store records, so it is kept when the release is uninstalled.
  annotations:
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
spec:
  minReplicas: 3
  maxReplicas: 10
  shardsPerPod: 100
  storage:
    size: 10Gi
  resources:
    limits:
      memory: 1Gi
    requests:
      cpu: 100m
      memory: 256Mi
  topologySpread: Preferred
---
# Source: anabranch/templates/pool-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kinesis-anabranch-pools
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
spec:
  failurePolicy: Fail
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [anabranch.dev]
        apiVersions: ["*"]
        resources: [shardpools]
        operations: [DELETE]
        scope: Namespaced
  matchConditions:
    # It deletes the pool of a stream that has just been deleted.
    - name: not-the-garbage-collector
      expression: >-
        !(request.userInfo.username in
        ['system:serviceaccount:kube-system:generic-garbage-collector', 'system:kube-controller-manager'])
  validations:
    - expression: >-
        oldObject.?status.?streams.orValue(0) == 0
        || oldObject.metadata.?annotations[?'anabranch.dev/allow-deletion'].orValue('') == 'true'
        || namespaceObject.status.phase == 'Terminating'
      reason: Forbidden
      message: >-
        streams use this ShardPool, and its pods would stop: delete the DataStreams first, or annotate the pool with
        anabranch.dev/allow-deletion=true
---
# Source: anabranch/templates/records-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kinesis-anabranch-records-deny
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
spec:
  failurePolicy: Fail
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [anabranch.dev]
        apiVersions: ["*"]
        resources: [datastreams]
        operations: [CREATE, UPDATE]
        scope: Namespaced
  variables:
    - name: retentions
      expression: >-
        [dyn(oldObject), dyn(object)].map(stream, string(stream.spec.?retention.orValue('24h')).replace(' ', '').replace('min', 'm'))
        .map(text, (text.contains('d') ? text : '0d' + text).split('d'))
        .map(parts, int(parts[0]) * 24 + duration(parts[1] + '0s').getHours())
    - name: oldHours
      expression: variables.retentions[0]
    - name: hours
      expression: variables.retentions[1]
    - name: hasStarted
      expression: request.operation == 'UPDATE' && oldObject.?status.?streamUid.hasValue()
    - name: purge
      expression: dyn(object.metadata).?annotations[?'anabranch.dev/purge'].orValue('')
    - name: manager
      expression: request.options.?fieldManager.orValue('')
    # What the same tool has applied before, on the server or on the client.
    - name: applied
      expression: >-
        dyn(oldObject.metadata).?managedFields.orValue([]).filter(entry, entry.?manager.orValue('') == variables.manager
        && (entry.operation == 'Apply' || entry.?fieldsV1[?'f:metadata'][?'f:annotations'][?'f:kubectl.kubernetes.io/last-applied-configuration'].hasValue()))
  # After the default reason Invalid, a forced apply would delete the stream and create it again.
  validations:
    # A tool may shorten only a retention that its last manifest has stated.
    - reason: Forbidden
      expression: >-
        !variables.hasStarted || variables.hours >= variables.oldHours || size(variables.applied) == 0
        || variables.applied.exists(entry, entry.?fieldsV1[?'f:spec'][?'f:retention'].hasValue())
        || dyn(oldObject.metadata).?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .contains('"retention":"' + oldObject.spec.retention + '"')
      messageExpression: >-
        'the retention was extended outside of this manifest, which would delete the records that are older than '
        + string(variables.hours) + ' hours: write retention: ' + oldObject.spec.retention + ', and lower it in a later change'
    # Other managers send whole manifests, in which the field may be forgotten. Only a client-side apply can state `encryption: null`.
    - reason: Forbidden
      expression: >-
        !variables.hasStarted || has(object.spec.encryption) || !has(oldObject.spec.encryption)
        || (size(variables.applied) == 0 && variables.manager in ['anabranch', 'kubectl-edit', 'kubectl-patch'])
        || dyn(object.metadata).?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"encryption":null')
      message: "spec.encryption is missing, but the stream is encrypted: write its key, or call StopStreamEncryption first"
    # This covers a new object too, because it can adopt the retained records of a deleted one.
    - reason: Forbidden
      expression: >-
        variables.purge == ''
        || (request.operation == 'UPDATE' && variables.purge == dyn(oldObject.metadata).?annotations[?'anabranch.dev/purge'].orValue(''))
        || authorizer.group('anabranch.dev').resource('datastreams').namespace(request.namespace).name(request.name)
        .check('delete').allowed()
      message: the annotation anabranch.dev/purge removes records, so setting or changing it needs the permission to delete the stream
---
# Source: anabranch/templates/records-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kinesis-anabranch-records-warn
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
spec:
  failurePolicy: Ignore
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [anabranch.dev]
        apiVersions: ["*"]
        resources: [datastreams]
        operations: [UPDATE]
        scope: Namespaced
      - apiGroups: [anabranch.dev]
        apiVersions: ["*"]
        resources: [datastreams, queues, pipes]
        operations: [DELETE]
        scope: Namespaced
  variables:
    - name: retentions
      expression: >-
        [dyn(oldObject), dyn(object)].map(stream, string(stream.spec.?retention.orValue('24h')).replace(' ', '').replace('min', 'm'))
        .map(text, (text.contains('d') ? text : '0d' + text).split('d'))
        .map(parts, int(parts[0]) * 24 + duration(parts[1] + '0s').getHours())
    - name: oldHours
      expression: variables.retentions[0]
    - name: hours
      expression: variables.retentions[1]
    - name: deleted
      expression: "request.operation == 'DELETE' ? request.kind.kind : ''"
    - name: old
      expression: dyn(oldObject)
    - name: new
      expression: dyn(object)
  validations:
    - expression: variables.deleted != '' || variables.hours >= variables.oldHours
      messageExpression: >-
        'the retention falls from ' + string(variables.oldHours) + 'h to ' + string(variables.hours)
        + 'h, which deletes the records that are older than ' + string(variables.hours) + ' hours'
    - expression: variables.deleted != '' || variables.new.spec.replication.factor >= variables.old.spec.replication.factor
      messageExpression: >-
        'the replication factor falls from ' + string(variables.old.spec.replication.factor) + ' to '
        + string(variables.new.spec.replication.factor)
    - expression: variables.deleted != '' || variables.new.spec.durability in [dyn('Fsync'), variables.old.spec.durability]
      message: with durability Memory, a power loss can delete the records of the last 200 ms
    - expression: variables.deleted != '' || has(variables.new.spec.encryption) || !has(variables.old.spec.encryption)
      message: new records are stored unencrypted
    - expression: variables.deleted != '' || has(variables.new.spec.resourcePolicy) || !has(variables.old.spec.resourcePolicy)
      message: the resource policy is removed, with all that it allows and denies
    - expression: variables.deleted != '' || variables.new.spec.deletionPolicy in [dyn('Retain'), variables.old.spec.deletionPolicy]
      message: with deletionPolicy Delete, deleting or pruning this object deletes all its records
    - expression: variables.deleted != 'DataStream' || variables.old.?status.?protection.?deletionPolicy.orValue('') != 'Delete'
      message: the deletionPolicy is Delete, so all records of the stream are deleted
    - expression: variables.deleted != 'Queue'
      messageExpression: >-
        'the queue loses its position and its dead letters after a day (visible: ' + string(variables.old.?status.?visible.orValue('unknown'))
        + ', dead: ' + string(variables.old.?status.?dead.orValue('unknown'))
        + '). Until then, it continues if a deployment tool brings it back, or if it comes back with the startingPosition Latest'
    - expression: variables.deleted != 'Pipe'
      messageExpression: >-
        'the pipe loses its position (lag: ' + string(variables.old.?status.?lag.orValue('unknown'))
        + '), unless a deployment tool manages it and brings it back within a day. The records stay in the stream'
---
# Source: anabranch/templates/shard/admission-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kinesis-anabranch-shard-pods
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
spec:
  failurePolicy: Fail
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: "kinesis"}
    objectSelector: {}
    resourceRules:
      - {apiGroups: [anabranch.dev], apiVersions: ["*"], resources: [datastreams, shardpools], operations: [CREATE, UPDATE], scope: Namespaced}
  matchConditions:
    # The operator and whoever installs the chart may create StatefulSets, and thus any pod.
    - name: configures-pods-but-may-not-create-them
      expression: >-
        (request.resource.resource == 'shardpools' || dyn(object).?spec.?podTemplate.hasValue() || dyn(object).?spec.?format.hasValue())
        && !authorizer.group('apps').resource('statefulsets').namespace(request.namespace).check('create').allowed()
        && !authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
  variables:
    - name: pod
      expression: >-
        object == null ? dyn({})
        : request.resource.resource == 'shardpools' ? dyn(object).?spec.orValue({}) : dyn(object).?spec.?podTemplate.orValue({})
    - name: stored
      expression: >-
        oldObject == null ? dyn({})
        : request.resource.resource == 'shardpools' ? dyn(oldObject).?spec.orValue({}) : dyn(oldObject).?spec.?podTemplate.orValue({})
    - name: changed
      expression: >-
        variables.pod.filter(field, !(field in variables.stored && variables.pod[field] == variables.stored[field])).map(field, string(field))
    # Fields that are added later need the permission too.
    - name: podFields
      expression: >-
        variables.changed.filter(field, !(field in ['replicas', 'minReplicas', 'maxReplicas', 'disruptionBudget', 'storage', 'resources',
        'shardsPerPod', 'topologySpread', 'onePodPerNode', 'requiredZones', 'serviceAccountName', 'imagePullSecrets', 'volumes',
        'volumeMounts', 'nodeSelector', 'affinity']))
    - name: volumes
      expression: variables.pod.?volumes.orValue([]).filter(it, !(it in variables.stored.?volumes.orValue([])))
    - name: imagePullSecrets
      expression: variables.pod.?imagePullSecrets.orValue([]).filter(it, !(it in variables.stored.?imagePullSecrets.orValue([])))
    - name: format
      expression: >-
        oldObject != null && dyn(object).?spec.?format == dyn(oldObject).?spec.?format ? dyn({}) : dyn(object).?spec.?format.orValue({})
    - name: secrets
      expression: >-
        variables.volumes.map(it, string(it.?secret.secretName.orValue(''))) + variables.imagePullSecrets.map(it, string(it.name))
        + [string(variables.format.?registry.?credentials.orValue('')), string(variables.format.?registry.?tls.?ca.?name.orValue('')),
        string(variables.format.?registry.?tls.?clientCertificate.orValue(''))]
    - name: configMaps
      expression: variables.volumes.map(it, string(it.?configMap.name.orValue(''))) + [string(variables.format.?schemas.orValue(''))]
    # The Secrets include the access keys, so this permission gives all streams too.
    - name: readsAllSecrets
      expression: authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
    - name: readsAllConfigMaps
      expression: authorizer.group('').resource('configmaps').namespace(request.namespace).check('get').allowed()
    # Pairs of a resource and a name. Each further list lacks the first pair of the one before. Messages use them,
    # and have no authorizer.
    - name: unchecked0
      expression: >-
        variables.secrets.filter(name, name != '').map(name, ['secrets', string(name)])
        + variables.configMaps.filter(name, name != '').map(name, ['configmaps', string(name)])
    - {name: unchecked1, expression: "variables.unchecked0.filter(it, it != variables.unchecked0[0])"}
    - {name: unchecked2, expression: "variables.unchecked1.filter(it, it != variables.unchecked1[0])"}
    - {name: unchecked3, expression: "variables.unchecked2.filter(it, it != variables.unchecked2[0])"}
    - {name: unchecked4, expression: "variables.unchecked3.filter(it, it != variables.unchecked3[0])"}
    - {name: unchecked5, expression: "variables.unchecked4.filter(it, it != variables.unchecked4[0])"}
    - {name: unchecked6, expression: "variables.unchecked5.filter(it, it != variables.unchecked5[0])"}
    - {name: unchecked7, expression: "variables.unchecked6.filter(it, it != variables.unchecked6[0])"}
    - {name: unchecked8, expression: "variables.unchecked7.filter(it, it != variables.unchecked7[0])"}
    - {name: unchecked9, expression: "variables.unchecked8.filter(it, it != variables.unchecked8[0])"}
    - {name: unchecked10, expression: "variables.unchecked9.filter(it, it != variables.unchecked9[0])"}
    - {name: unchecked11, expression: "variables.unchecked10.filter(it, it != variables.unchecked10[0])"}
    - {name: unchecked12, expression: "variables.unchecked11.filter(it, it != variables.unchecked11[0])"}
    - {name: unchecked13, expression: "variables.unchecked12.filter(it, it != variables.unchecked12[0])"}
    - {name: unchecked14, expression: "variables.unchecked13.filter(it, it != variables.unchecked13[0])"}
    - {name: unchecked15, expression: "variables.unchecked14.filter(it, it != variables.unchecked14[0])"}
    - {name: unchecked16, expression: "variables.unchecked15.filter(it, it != variables.unchecked15[0])"}
  validations:
    - reason: Forbidden
      expression: size(variables.podFields) == 0
      messageExpression: >-
        'the manifest sets ' + string(variables.podFields[0]) + ' of shard pods: you need `create` on pods'
    - reason: Forbidden
      expression: >-
        !('serviceAccountName' in variables.changed)
        || authorizer.group('').resource('serviceaccounts').subresource('token').namespace(request.namespace).name(variables.pod.serviceAccountName).check('create').allowed()
      messageExpression: >-
        'the shard pods run as ' + string(variables.pod.serviceAccountName) + ': you need `create` on serviceaccounts/token with this name, or on pods'
    - reason: Forbidden
      expression: >-
        variables.unchecked16.all(it, it[0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
      message: "the manifest uses more than 16 Secrets and ConfigMaps: you need `get` on all of them in the namespace"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked0) == 0 || (variables.unchecked0[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked0[0][0]).namespace(request.namespace).name(variables.unchecked0[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked0[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked1) == 0 || (variables.unchecked1[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked1[0][0]).namespace(request.namespace).name(variables.unchecked1[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked1[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked2) == 0 || (variables.unchecked2[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked2[0][0]).namespace(request.namespace).name(variables.unchecked2[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked2[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked3) == 0 || (variables.unchecked3[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked3[0][0]).namespace(request.namespace).name(variables.unchecked3[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked3[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked4) == 0 || (variables.unchecked4[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked4[0][0]).namespace(request.namespace).name(variables.unchecked4[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked4[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked5) == 0 || (variables.unchecked5[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked5[0][0]).namespace(request.namespace).name(variables.unchecked5[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked5[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked6) == 0 || (variables.unchecked6[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked6[0][0]).namespace(request.namespace).name(variables.unchecked6[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked6[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked7) == 0 || (variables.unchecked7[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked7[0][0]).namespace(request.namespace).name(variables.unchecked7[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked7[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked8) == 0 || (variables.unchecked8[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked8[0][0]).namespace(request.namespace).name(variables.unchecked8[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked8[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked9) == 0 || (variables.unchecked9[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked9[0][0]).namespace(request.namespace).name(variables.unchecked9[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked9[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked10) == 0 || (variables.unchecked10[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked10[0][0]).namespace(request.namespace).name(variables.unchecked10[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked10[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked11) == 0 || (variables.unchecked11[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked11[0][0]).namespace(request.namespace).name(variables.unchecked11[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked11[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked12) == 0 || (variables.unchecked12[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked12[0][0]).namespace(request.namespace).name(variables.unchecked12[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked12[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked13) == 0 || (variables.unchecked13[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked13[0][0]).namespace(request.namespace).name(variables.unchecked13[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked13[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked14) == 0 || (variables.unchecked14[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked14[0][0]).namespace(request.namespace).name(variables.unchecked14[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked14[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked15) == 0 || (variables.unchecked15[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked15[0][0]).namespace(request.namespace).name(variables.unchecked15[0][1]).check('get').allowed()
      messageExpression: "'the manifest uses ' + variables.unchecked15[0].join('/') + ': you need `get` on it'"
---
# Source: anabranch/templates/worker/admission-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kinesis-anabranch-pipes
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
spec:
  failurePolicy: Fail
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: "kinesis"}
    objectSelector: {}
    resourceRules:
      - {apiGroups: [anabranch.dev], apiVersions: ["*"], resources: [pipes], operations: [CREATE, UPDATE], scope: Namespaced}
  matchConditions:
    - name: changes-more-than-metadata-and-paused
      expression: >-
        oldObject == null
        || dyn(oldObject.spec).exists(field, !(field in dyn(object.spec)))
        || dyn(object.spec).exists(field, field != 'paused'
        && !(field in dyn(oldObject.spec) && dyn(object.spec)[field] == dyn(oldObject.spec)[field]))
  variables:
    - name: spec
      expression: dyn(object.spec)
    - name: target
      expression: variables.spec.to.map(kind, variables.spec.to[kind])[0]
    - name: code
      expression: >-
        'function' in variables.spec.to ? variables.target : has(variables.spec.transform) ? variables.spec.transform : dyn({})
    - name: pod
      expression: variables.code.?podTemplate.orValue({})
    - name: env
      expression: variables.code.?env.orValue([])
    - name: envFrom
      expression: variables.code.?envFrom.orValue([])
    - name: volumes
      expression: variables.pod.?volumes.orValue([])
    # Everything that can have `credentials` and `tls`.
    - name: connections
      expression: >-
        [variables.target, variables.target.?staging.orValue({}), variables.target.?aws.orValue({}), variables.spec.?onFailure.s3.orValue({}),
        variables.spec.?source.orValue({})]
    # Whether the pipe may sign requests with the IAM role of the workers, including the request that assumes `source.roleArn`.
    # A Secret of `iceberg` need not have keys for the store.
    - name: usesWorkerRole
      expression: >-
        (('s3' in variables.spec.to || 'sns' in variables.spec.to || has(variables.target.endpoint)) && !has(variables.target.credentials))
        || (has(variables.target.staging) && !has(variables.target.staging.credentials))
        || (has(variables.target.aws) && !has(variables.target.aws.credentials))
        || (variables.spec.?onFailure.s3.hasValue() && !has(variables.spec.onFailure.s3.credentials))
        || (has(variables.spec.source) && !has(variables.spec.source.credentials))
        || ('iceberg' in variables.spec.to && !has(variables.target.awsCredentials)
        && !['s3.access-key-id', 's3.secret-access-key'].all(key, key in variables.target.?properties.orValue({})))
    # The same fields as `DesiredPipe::secret_names`, and those of the function.
    - name: secrets
      expression: >-
        [variables.target.?password.name, variables.target.?accessKey.name, variables.target.?apiKey.name, variables.target.?urlFrom.name]
        .map(it, string(it.orValue('')))
        + [string(variables.target.?awsCredentials.orValue(''))]
        + variables.connections.map(it, string(it.?credentials.orValue('')))
        + variables.connections.map(it, string(it.?tls.ca.name.orValue('')))
        + variables.connections.map(it, string(it.?tls.clientCertificate.orValue('')))
        + variables.target.?headers.orValue([]).map(it, string(it.?valueFrom.name.orValue('')))
        + variables.env.map(it, string(it.?valueFrom.secretKeyRef.name.orValue('')))
        + variables.envFrom.map(it, string(it.?secretRef.name.orValue('')))
        + variables.volumes.map(it, string(it.?secret.secretName.orValue('')))
        + variables.pod.?imagePullSecrets.orValue([]).map(it, string(it.name))
    - name: configMaps
      expression: >-
        variables.env.map(it, string(it.?valueFrom.configMapKeyRef.name.orValue('')))
        + variables.envFrom.map(it, string(it.?configMapRef.name.orValue('')))
        + variables.volumes.map(it, string(it.?configMap.name.orValue('')))
    - name: createsPods
      expression: authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
    # Fields that are added later need the permission too.
    - name: podFields
      expression: >-
        variables.pod.filter(field,
        !(field in ['serviceAccountName', 'imagePullSecrets', 'volumes', 'volumeMounts', 'nodeSelector', 'affinity'])).map(field, string(field))
    # The Secrets include the access keys, so this permission gives all streams too.
    - name: readsAllSecrets
      expression: authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
    - name: readsAllConfigMaps
      expression: authorizer.group('').resource('configmaps').namespace(request.namespace).check('get').allowed()
    # Pairs of a resource and a name. Each further list lacks the first pair of the one before. Messages use them,
    # and have no authorizer.
    - name: unchecked0
      expression: >-
        variables.secrets.filter(name, name != '').map(name, ['secrets', string(name)])
        + variables.configMaps.filter(name, name != '').map(name, ['configmaps', string(name)])
    - {name: unchecked1, expression: "variables.unchecked0.filter(it, it != variables.unchecked0[0])"}
    - {name: unchecked2, expression: "variables.unchecked1.filter(it, it != variables.unchecked1[0])"}
    - {name: unchecked3, expression: "variables.unchecked2.filter(it, it != variables.unchecked2[0])"}
    - {name: unchecked4, expression: "variables.unchecked3.filter(it, it != variables.unchecked3[0])"}
    - {name: unchecked5, expression: "variables.unchecked4.filter(it, it != variables.unchecked4[0])"}
    - {name: unchecked6, expression: "variables.unchecked5.filter(it, it != variables.unchecked5[0])"}
    - {name: unchecked7, expression: "variables.unchecked6.filter(it, it != variables.unchecked6[0])"}
    - {name: unchecked8, expression: "variables.unchecked7.filter(it, it != variables.unchecked7[0])"}
    - {name: unchecked9, expression: "variables.unchecked8.filter(it, it != variables.unchecked8[0])"}
    - {name: unchecked10, expression: "variables.unchecked9.filter(it, it != variables.unchecked9[0])"}
    - {name: unchecked11, expression: "variables.unchecked10.filter(it, it != variables.unchecked10[0])"}
    - {name: unchecked12, expression: "variables.unchecked11.filter(it, it != variables.unchecked11[0])"}
    - {name: unchecked13, expression: "variables.unchecked12.filter(it, it != variables.unchecked12[0])"}
    - {name: unchecked14, expression: "variables.unchecked13.filter(it, it != variables.unchecked13[0])"}
    - {name: unchecked15, expression: "variables.unchecked14.filter(it, it != variables.unchecked14[0])"}
    - {name: unchecked16, expression: "variables.unchecked15.filter(it, it != variables.unchecked15[0])"}
  validations:
    - reason: Forbidden
      expression: >-
        request.userInfo.username != 'system:serviceaccount:kinesis:anabranch-gateway'
        || ('s3' in variables.spec.to || 'iceberg' in variables.spec.to) && !has(variables.spec.transform)
      message: "the pipe is not that of a channel: a gateway may write only pipes to s3 and iceberg, without a transform"
    - reason: Forbidden
      expression: >-
        !has(variables.spec.stream) || variables.readsAllSecrets || authorizer.group('anabranch.dev').resource('datastreams').subresource('records').namespace(request.namespace).name(variables.spec.stream).check('get').allowed()
      messageExpression: >-
        'the pipe reads the stream ' + string(variables.spec.stream) + ': you need `get` on datastreams/records with this name'
    - reason: Forbidden
      expression: >-
        !has(variables.spec.to.stream) || has(variables.target.endpoint) || variables.readsAllSecrets
        || authorizer.group('anabranch.dev').resource('datastreams').subresource('records').namespace(request.namespace).name(variables.target.name).check('create').allowed()
      messageExpression: >-
        'the pipe writes to the stream ' + string(variables.target.name) + ': you need `create` on datastreams/records with this name'
    - reason: Forbidden
      expression: >-
        !variables.spec.to.?stream.create.orValue(false) || variables.readsAllSecrets
        || authorizer.group('anabranch.dev').resource('datastreams').namespace(request.namespace).check('create').allowed()
      messageExpression: >-
        'the pipe creates the stream ' + string(variables.target.name) + ': you need `create` on datastreams'
    - reason: Forbidden
      expression: >-
        !variables.spec.?onFailure.stream.hasValue() || variables.readsAllSecrets
        || authorizer.group('anabranch.dev').resource('datastreams').subresource('records').namespace(request.namespace).name(variables.spec.onFailure.stream).check('create').allowed()
      messageExpression: >-
        'the pipe writes to the stream ' + string(variables.spec.onFailure.stream) + ': you need `create` on datastreams/records with this name'
    - reason: Forbidden
      expression: >-
        !has(variables.pod.serviceAccountName) || variables.createsPods
        || authorizer.group('').resource('serviceaccounts').subresource('token').namespace(request.namespace).name(variables.pod.serviceAccountName).check('create').allowed()
      messageExpression: >-
        'the function runs as ' + string(variables.pod.serviceAccountName) + ': you need `create` on serviceaccounts/token with this name, or on pods'
    - reason: Forbidden
      expression: >-
        !variables.usesWorkerRole || variables.createsPods
        || authorizer.group('').resource('serviceaccounts').namespace(request.namespace).name('anabranch-worker').check('use').allowed()
      message: >-
        the pipe can sign with the IAM role of the workers: you need `use` on serviceaccounts/anabranch-worker, or `create` on pods
    - reason: Forbidden
      expression: size(variables.podFields) == 0 || variables.createsPods
      messageExpression: >-
        'the function sets podTemplate.' + string(variables.podFields[0]) + ': you need `create` on pods'
    - reason: Forbidden
      expression: >-
        variables.unchecked16.all(it, it[0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
      message: "the pipe uses more than 16 Secrets and ConfigMaps: you need `get` on all of them in the namespace"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked0) == 0 || (variables.unchecked0[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked0[0][0]).namespace(request.namespace).name(variables.unchecked0[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked0[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked1) == 0 || (variables.unchecked1[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked1[0][0]).namespace(request.namespace).name(variables.unchecked1[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked1[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked2) == 0 || (variables.unchecked2[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked2[0][0]).namespace(request.namespace).name(variables.unchecked2[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked2[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked3) == 0 || (variables.unchecked3[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked3[0][0]).namespace(request.namespace).name(variables.unchecked3[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked3[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked4) == 0 || (variables.unchecked4[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked4[0][0]).namespace(request.namespace).name(variables.unchecked4[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked4[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked5) == 0 || (variables.unchecked5[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked5[0][0]).namespace(request.namespace).name(variables.unchecked5[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked5[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked6) == 0 || (variables.unchecked6[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked6[0][0]).namespace(request.namespace).name(variables.unchecked6[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked6[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked7) == 0 || (variables.unchecked7[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked7[0][0]).namespace(request.namespace).name(variables.unchecked7[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked7[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked8) == 0 || (variables.unchecked8[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked8[0][0]).namespace(request.namespace).name(variables.unchecked8[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked8[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked9) == 0 || (variables.unchecked9[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked9[0][0]).namespace(request.namespace).name(variables.unchecked9[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked9[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked10) == 0 || (variables.unchecked10[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked10[0][0]).namespace(request.namespace).name(variables.unchecked10[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked10[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked11) == 0 || (variables.unchecked11[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked11[0][0]).namespace(request.namespace).name(variables.unchecked11[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked11[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked12) == 0 || (variables.unchecked12[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked12[0][0]).namespace(request.namespace).name(variables.unchecked12[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked12[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked13) == 0 || (variables.unchecked13[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked13[0][0]).namespace(request.namespace).name(variables.unchecked13[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked13[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked14) == 0 || (variables.unchecked14[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked14[0][0]).namespace(request.namespace).name(variables.unchecked14[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked14[0].join('/') + ': you need `get` on it'"
    - reason: Forbidden
      expression: >-
        size(variables.unchecked15) == 0 || (variables.unchecked15[0][0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
        || authorizer.group('').resource(variables.unchecked15[0][0]).namespace(request.namespace).name(variables.unchecked15[0][1]).check('get').allowed()
      messageExpression: "'the pipe uses ' + variables.unchecked15[0].join('/') + ': you need `get` on it'"
---
# Source: anabranch/templates/pool-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kinesis-anabranch-pools
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
spec:
  policyName: kinesis-anabranch-pools
  validationActions: [Deny]
  matchResources:
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: "kinesis"
---
# Source: anabranch/templates/records-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kinesis-anabranch-records-deny
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
spec:
  policyName: kinesis-anabranch-records-deny
  validationActions: [Deny]
  matchResources:
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: "kinesis"
---
# Source: anabranch/templates/records-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kinesis-anabranch-records-warn
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
spec:
  policyName: kinesis-anabranch-records-warn
  validationActions: [Warn]
  matchResources:
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: "kinesis"
---
# Source: anabranch/templates/shard/admission-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kinesis-anabranch-shard-pods
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
spec:
  policyName: kinesis-anabranch-shard-pods
  validationActions: [Deny]
---
# Source: anabranch/templates/worker/admission-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kinesis-anabranch-pipes
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
spec:
  policyName: kinesis-anabranch-pipes
  validationActions: [Deny]
---
# Source: anabranch/templates/upgrade-crds.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-upgrade-crds
  namespace: kinesis
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    helm.sh/hook-weight: "-10"
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
---
# Source: anabranch/templates/upgrade-crds.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kinesis-anabranch-upgrade-crds
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    helm.sh/hook-weight: "-10"
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
rules:
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    verbs: [create]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames:
      - datastreams.anabranch.dev
      - shardpools.anabranch.dev
      - shards.anabranch.dev
      - reshards.anabranch.dev
      - streamconsumers.anabranch.dev
      - queues.anabranch.dev
      - pipes.anabranch.dev
    verbs: [get, patch]
---
# Source: anabranch/templates/upgrade-crds.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kinesis-anabranch-upgrade-crds
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    helm.sh/hook-weight: "-10"
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kinesis-anabranch-upgrade-crds
subjects:
  - kind: ServiceAccount
    name: anabranch-upgrade-crds
    namespace: kinesis
---
# Source: anabranch/templates/tests/put-and-get.yaml
apiVersion: v1
kind: Pod
metadata:
  name: anabranch-test
  namespace: kinesis
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: anabranch-0.7.0
spec:
  # Puts fail until the stream is active, and are retried until the deadline.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 180
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  initContainers:
    - name: put
      image: localhost/anabranch:0.7.0
      imagePullPolicy: IfNotPresent
      command: [anabranch]
      env:
        - {name: ANABRANCH_ENDPOINT, value: "http://anabranch.kinesis:80"}
        - {name: AWS_REGION, value: "us-east-1"}
        - name: AWS_ACCESS_KEY_ID
          valueFrom: {secretKeyRef: {name: anabranch-credentials, key: accessKeyId, optional: true}}
        - name: AWS_SECRET_ACCESS_KEY
          valueFrom: {secretKeyRef: {name: anabranch-credentials, key: secretAccessKey, optional: true}}
      resources:
        limits:
          memory: 768Mi
        requests:
          cpu: 100m
          memory: 128Mi
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      args: [put, anabranch-test, "put by helm test", --key=test]
  containers:
    # Exits after it has received a record.
    - name: get
      image: localhost/anabranch:0.7.0
      imagePullPolicy: IfNotPresent
      command: [anabranch]
      env:
        - {name: ANABRANCH_ENDPOINT, value: "http://anabranch.kinesis:80"}
        - {name: AWS_REGION, value: "us-east-1"}
        - name: AWS_ACCESS_KEY_ID
          valueFrom: {secretKeyRef: {name: anabranch-credentials, key: accessKeyId, optional: true}}
        - name: AWS_SECRET_ACCESS_KEY
          valueFrom: {secretKeyRef: {name: anabranch-credentials, key: secretAccessKey, optional: true}}
      resources:
        limits:
          memory: 768Mi
        requests:
          cpu: 100m
          memory: 128Mi
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      args: [tail, anabranch-test, --from=trim-horizon, --count=1]
---
# Source: anabranch/templates/upgrade-crds.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: anabranch-upgrade-crds
  namespace: kinesis
  # A failed Job is kept for its log. The next upgrade removes it.
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-5"
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 120
  template:
    metadata:
      labels:
        app.kubernetes.io/component: upgrade-crds
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/part-of: anabranch
    spec:
      restartPolicy: Never
      serviceAccountName: anabranch-upgrade-crds
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: upgrade-crds
          image: localhost/anabranch:0.7.0
          imagePullPolicy: IfNotPresent
          command: [anabranch-operator]
          args: [apply-crds]
          resources:
            limits:
              memory: 768Mi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
---
# Source: anabranch/templates/tests/put-and-get.yaml
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata:
  name: anabranch-test
  namespace: kinesis
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-5"
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: test
spec:
  shards: 1
  replication: {factor: 1}
  pool: shared
  deletionPolicy: Delete
