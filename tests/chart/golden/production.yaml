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
    team: platform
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
        - {port: kinesis-tls, protocol: TCP}
      from:
        - namespaceSelector:
            matchLabels:
              kinesis: "yes"
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: worker
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: test
        - podSelector: {matchLabels: {app.kubernetes.io/name: anabranch, app.kubernetes.io/component: function}}
    - ports:
        - {port: admin, protocol: TCP}
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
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
    team: platform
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
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
  egress:
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    - ports:
        - {port: 6443, protocol: TCP}
    # Prometheus at prometheus.url. Most network plugins see the port of the pod, not that of its Service.
    - ports:
        - {port: 10902, protocol: TCP}
        - {port: 9090, protocol: TCP}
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
    team: platform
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
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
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
    team: platform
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
    team: platform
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
  annotations:
    example.com/role: anabranch
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    team: platform
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-operator
  namespace: kinesis
  # Kept for the operator's last requests: see removal-rbac.yaml.
  annotations:
    example.com/role: anabranch
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
    team: platform
---
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-shard
  namespace: kinesis
  annotations:
    example.com/role: anabranch
    helm.sh/resource-policy: keep
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
    team: platform
---
# Source: anabranch/templates/worker/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-worker
  namespace: kinesis
  annotations:
    example.com/role: anabranch
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
    team: platform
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
    team: platform
type: Opaque
stringData:
  key: "made-up-for-a-snapshot-made-up-for-a-snapshot"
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
    team: platform
data:
  operator-namespace: kinesis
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
    team: platform
data:
  AWS_DEFAULT_REGION: "eu-central-1"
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
    team: platform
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
    team: platform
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
    team: platform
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
    resourceNames: [anabranch-token-key]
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
    team: platform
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
    team: platform
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch, update]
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
    team: platform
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
    team: platform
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
    team: platform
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
    resourceNames: ["pipes"]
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
    team: platform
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
    team: platform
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
    team: platform
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anabranch-operator-leader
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
    team: platform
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
    team: platform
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
    team: platform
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
  annotations:
    example.com/pool: inner
  labels:
    helm.sh/chart: anabranch-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    team: platform
spec:
  type: LoadBalancer
  loadBalancerClass: inner
  loadBalancerSourceRanges:
    - 10.0.0.0/8
  externalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
  ports:
    - name: kinesis
      port: 8080
      targetPort: kinesis
      protocol: TCP
      appProtocol: http
    - name: kinesis-tls
      port: 443
      targetPort: kinesis-tls
      protocol: TCP
      appProtocol: https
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
    team: platform
spec:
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
        team: platform
      annotations:
        example.com/mesh: "off"
    spec:
      serviceAccountName: anabranch-gateway
      terminationGracePeriodSeconds: 30
      imagePullSecrets:
        - name: registry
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
      nodeSelector:
        disk: none
      priorityClassName: important
      containers:
        - name: gateway
          image: registry.example/anabranch@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
          imagePullPolicy: IfNotPresent
          command: [anabranch]
          args:
            - gateway
            - --listen=[::]:4567
            - --admin-listen=[::]:9567
            - --namespace=kinesis
            - --account-id=123456789012
            - --region=eu-central-1
            - --token-key-file=/etc/anabranch/token/key
            - --state-dir=/var/run/anabranch
            - --tls-listen=[::]:4568
            - --tls-cert=/etc/anabranch/tls/tls.crt
            - --tls-key=/etc/anabranch/tls/tls.key
            - --max-connections=4096
          env:
            - {name: ANABRANCH_LOG_FORMAT, value: json}
            - {name: MALLOC_ARENA_MAX, value: "4"}
            - {name: GLIBC_TUNABLES, value: "glibc.malloc.tcache_count=128:glibc.malloc.hugetlb=1"}
            - {name: ANABRANCH_GENERATE_TOKEN_KEY, value: anabranch-token-key}
            - {name: ANABRANCH_CHANNELS, value: "true"}
            - {name: ANABRANCH_COMMON_METADATA, value: "{\"annotations\":{},\"labels\":{\"team\":\"platform\"}}"}
            - {name: ANABRANCH_DEFAULT_POOL, value: "shared"}
            - {name: ANABRANCH_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: ANABRANCH_ENCRYPTION_KEYS, value: /etc/anabranch/keys/encryption-keys.yaml}
            - {name: ANABRANCH_INTERNAL_TLS_DIR, value: /etc/anabranch/internal-tls}
            - {name: ANABRANCH_INTERNAL_TLS_MODE, value: Permissive}
            - {name: ANABRANCH_INTERNAL_TLS_NAME, value: "shard.anabranch"}
            - name: ANABRANCH_LOG
              value: debug
          ports:
            - {name: kinesis, containerPort: 4567}
            - {name: kinesis-tls, containerPort: 4568}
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
            - {name: tls, mountPath: /etc/anabranch/tls, readOnly: true}
            - {name: internal-tls, mountPath: /etc/anabranch/internal-tls, readOnly: true}
            - {name: keys, mountPath: /etc/anabranch/keys, readOnly: true}
      volumes:
        # Cache of the custom resources and access keys, for a container that restarts while the Kubernetes API is unavailable. It
        # is in memory and is deleted with the pod.
        - name: state
          emptyDir: {medium: Memory, sizeLimit: 128Mi}
        - name: token
          secret: {secretName: anabranch-token-key, defaultMode: 0440}
        - name: tls
          secret: {secretName: kinesis-certificate, defaultMode: 0440}
        - name: internal-tls
          secret:
            secretName: "between-pods"
            defaultMode: 0440
        - name: keys
          secret: {secretName: record-keys, defaultMode: 0440}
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
    team: platform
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
        team: platform
    spec:
      serviceAccountName: anabranch-operator
      imagePullSecrets:
        - name: registry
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
      tolerations:
      - key: control
        operator: Exists
      containers:
        - name: operator
          image: registry.example/anabranch@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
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
            - {name: ANABRANCH_ACCOUNT_ID, value: "123456789012"}
            - {name: ANABRANCH_CATCH_UP_RATE, value: "64MiB"}
            - {name: ANABRANCH_ENCRYPTION_KEYS_SECRET, value: "record-keys"}
            - {name: ANABRANCH_FUNCTION_RESOURCES, value: "{\"requests\":{\"cpu\":\"100m\"}}"}
            - {name: ANABRANCH_IMAGE_PULL_POLICY, value: "IfNotPresent"}
            - {name: ANABRANCH_IMAGE_PULL_SECRETS, value: "registry"}
            - {name: ANABRANCH_INTERNAL_TLS_MODE, value: "Permissive"}
            - {name: ANABRANCH_INTERNAL_TLS_NAME, value: "shard.anabranch"}
            - {name: ANABRANCH_INTERNAL_TLS_SECRET, value: "between-pods"}
            - {name: ANABRANCH_LOG_FORMAT, value: "json"}
            - {name: ANABRANCH_MONITORING_PEERS, value: "[{\"namespaceSelector\":{\"matchLabels\":{\"kubernetes.io/metadata.name\":\"monitoring\"}}}]"}
            - {name: ANABRANCH_NETWORK_POLICIES, value: "true"}
            - {name: ANABRANCH_POD_LABELS, value: "{\"team\":\"platform\"}"}
            - {name: ANABRANCH_POD_LISTEN_ADDRESS, value: "::"}
            - {name: ANABRANCH_POD_USER, value: "65532"}
            - {name: ANABRANCH_REBALANCE_AFTER, value: "60"}
            - {name: ANABRANCH_REGION, value: "eu-central-1"}
            - {name: ANABRANCH_REPLACE_AFTER, value: "600"}
            - {name: ANABRANCH_SHARD_IMAGE, value: "registry.example/anabranch@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
            - {name: ANABRANCH_SHARD_RESOURCES, value: "{\"requests\":{\"cpu\":\"100m\",\"memory\":\"256Mi\"}}"}
            - {name: ANABRANCH_SHARD_SERVICE_ACCOUNT, value: "anabranch-shard"}
            - {name: ANABRANCH_INTERNAL_TLS_DIR, value: /etc/anabranch/internal-tls}
            - {name: ANABRANCH_PROMETHEUS_URL, value: "https://thanos.monitoring.svc:10902/query"}
            - {name: ANABRANCH_PROMETHEUS_LABELS, value: "namespace=kinesis"}
            - {name: ANABRANCH_PROMETHEUS_HEADERS, value: "X-Scope-OrgID=streams"}
            - {name: ANABRANCH_PROMETHEUS_BEARER_TOKEN_FILE, value: "/etc/anabranch/prometheus-token/token"}
            - {name: ANABRANCH_PROMETHEUS_CA_FILE, value: "/etc/anabranch/prometheus-ca/ca.crt"}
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

            - {name: prometheus-token, mountPath: /etc/anabranch/prometheus-token, readOnly: true}
            - {name: prometheus-ca, mountPath: /etc/anabranch/prometheus-ca, readOnly: true}
            - {name: internal-tls, mountPath: /etc/anabranch/internal-tls, readOnly: true}
      volumes:

        - {name: prometheus-token, secret: {secretName: "prometheus-token"}}
        - {name: prometheus-ca, secret: {secretName: "prometheus-ca"}}
        - name: internal-tls
          secret:
            secretName: "between-pods"
            defaultMode: 0440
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
    team: platform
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
        team: platform
    spec:
      serviceAccountName: "anabranch-worker"
      terminationGracePeriodSeconds: 30
      imagePullSecrets:
        - name: registry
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
          image: registry.example/anabranch@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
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
            - {name: ANABRANCH_ENDPOINT, value: "http://anabranch.kinesis:8080"}
            - {name: AWS_REGION, value: "eu-central-1"}
            - name: AWS_ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: pipes, key: accessKeyId, optional: false}}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: pipes, key: secretAccessKey, optional: false}}
            - {name: ANABRANCH_CREDENTIALS_SECRET, value: "pipes"}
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
# Source: anabranch/templates/gateway/autoscaler.yaml
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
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
    team: platform
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: anabranch-gateway
  minReplicas: 3
  maxReplicas: 10
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 70}
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 600
---
# Source: anabranch/templates/zz-notes.yaml
# anabranch 0.7.0 is installed in namespace kinesis with account 123456789012, region eu-central-1.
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
# kubectl port-forward -n kinesis service/anabranch 4567:8080 &
# export AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…
# export AWS_REGION=eu-central-1 AWS_DEFAULT_REGION=eu-central-1 AWS_ENDPOINT_URL_KINESIS=http://127.0.0.1:4567
# printf hello | aws kinesis put-record --stream-name clicks --partition-key me --data fileb:///dev/stdin
#
# 3. In pods, only set the endpoint URL:
#
# AWS_ENDPOINT_URL_KINESIS=http://anabranch.kinesis.svc:8080
# AWS_ENDPOINT_URL_KINESIS=https://anabranch.kinesis.svc   (with TLS)
#
# Show and test the installation:
#
# kubectl get datastreams,shards,reshards,shardpools -n kinesis
# kubectl explain datastream.spec
# helm test -n kinesis anabranch
#
# There is no access key, because credentials.create is false. Create one before you send requests:
#
# kubectl create secret generic -n kinesis my-key --from-literal=accessKeyId=MYKEY0000000000001 --from-literal=secretAccessKey="$(openssl rand -base64 30)"
# kubectl label secret -n kinesis my-key anabranch.dev/credentials=true
#
# Pods accept TLS and plain text from each other, because internalTls.mode is Permissive. After all shard pods have been replaced, upgrade with internalTls.mode Strict:
#
# kubectl wait -n kinesis shardpools --all --for=condition=Progressing=False --timeout=30m
#
---
# Source: anabranch/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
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
    app.kubernetes.io/component: monitoring
    team: platform
    release: prometheus
spec:
  # The operator, the gateways, the workers and the shard pods.
  selector:
    matchExpressions:
      - {key: app.kubernetes.io/part-of, operator: In, values: [anabranch]}
      - {key: app.kubernetes.io/component, operator: In, values: [operator, gateway, worker, shard]}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      # The series of the operator have a namespace label of their own.
      honorLabels: true
      interval: 15s
---
# Source: anabranch/templates/prometheus/rules.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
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
    app.kubernetes.io/component: monitoring
    team: platform
    release: prometheus
spec:
  groups:
    # The labels cluster and namespace identify an installation, so every aggregation and every join keeps both.
    #
    # A rate has a short range, so that one burst does not outlast the `for` of its alert. With a scrape every minute, such a range can
    # lack a second sample. Then `or irate(x[4m]) and x` takes the last two scrapes, unless the series has ended.
    - name: anabranch.recording
      rules:
        - record: stream:anabranch_incoming_bytes:rate1m
          expr: |
            sum by (cluster, namespace, stream) (
              rate(anabranch_stream_incoming_bytes_total[1m])
                or irate(anabranch_stream_incoming_bytes_total[4m]) and anabranch_stream_incoming_bytes_total
            )
        - record: stream:anabranch_incoming_records:rate1m
          expr: |
            sum by (cluster, namespace, stream) (
              rate(anabranch_stream_incoming_records_total[1m])
                or irate(anabranch_stream_incoming_records_total[4m]) and anabranch_stream_incoming_records_total
            )
        - record: stream:anabranch_write_throttled_records:rate1m
          expr: |
            sum by (cluster, namespace, stream) (
              rate(anabranch_stream_write_throttled_records_total[1m])
                or irate(anabranch_stream_write_throttled_records_total[4m]) and anabranch_stream_write_throttled_records_total
            )
        - record: stream:anabranch_write_throttled_records:ratio1m
          expr: |
            stream:anabranch_write_throttled_records:rate1m
              / (stream:anabranch_write_throttled_records:rate1m + stream:anabranch_incoming_records:rate1m > 0)
        - record: stream:anabranch_iterator_age_seconds:p99
          expr: histogram_quantile(0.99, sum by (cluster, namespace, stream, le) (rate(anabranch_stream_iterator_age_seconds_bucket[5m])))
        # It refers to itself, so that it stays at 0 after the last operator is gone, for as long as the namespace has a gateway.
        - record: namespace:anabranch_operator_reconciles:increase3m
          expr: |
            sum by (cluster, namespace) (increase(anabranch_operator_reconciles_total[3m]))
              or 0 * max by (cluster, namespace) (anabranch_operator_is_leader)
              or 0 * namespace:anabranch_operator_reconciles:increase3m
                and on (cluster, namespace) last_over_time(anabranch_gateway_subscriptions[4m])

    - name: anabranch.alerts
      rules:
        - alert: AnabranchThrottling
          expr: stream:anabranch_write_throttled_records:ratio1m > 0.01
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: 'Stream {{ $labels.stream }} throttles {{ $value | humanizePercentage }} of its records'
            runbook: docs/runbooks/throttling.md
            console: '/console/streams/{{ $labels.stream }}'
        - alert: AnabranchOverloaded
          expr: |
            sum by (cluster, namespace, pod, instance, cause) (
              rate(anabranch_overload_throttled_records_total[1m])
                or irate(anabranch_overload_throttled_records_total[4m]) and anabranch_overload_throttled_records_total
            ) > 0
            or sum by (cluster, namespace, pod, instance, cause) (
              rate(anabranch_overload_throttled_requests_total[1m])
                or irate(anabranch_overload_throttled_requests_total[4m]) and anabranch_overload_throttled_requests_total
            ) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: '{{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} is overloaded, and throttles requests ({{ $labels.cause }})'
            runbook: docs/runbooks/overloaded.md
        - alert: AnabranchIteratorAge
          expr: stream:anabranch_iterator_age_seconds:p99 > 300
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Consumers of stream {{ $labels.stream }} are {{ $value | humanizeDuration }} behind'
            runbook: docs/runbooks/iterator-age.md
            console: '/console/streams/{{ $labels.stream }}/consumers'
        # The records of a pipe or channel wait for their batch on purpose.
        - alert: AnabranchConsumerLag
          expr: |
            max by (cluster, namespace, stream, consumer) (anabranch_consumer_lag_seconds) > 300
            unless max by (cluster, namespace, stream, consumer) (anabranch_consumer_lag_seconds)
              <= on (cluster, namespace, consumer) group_left ()
              (300 + max by (cluster, namespace, consumer) (label_replace(anabranch_pipe_batch_window_seconds, "consumer", "$1", "pipe", "(.+)")))
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} is {{ $value | humanizeDuration }} behind'
            runbook: docs/runbooks/consumer-lag.md
            console: '/console/streams/{{ $labels.stream }}/consumers'
        - alert: AnabranchConsumerLagUnknown
          expr: max by (cluster, namespace, stream, consumer) (anabranch_consumer_lag_unknown_shards) > 0
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: 'The lag of consumer {{ $labels.consumer }} is unknown in {{ $value }} of its shards'
            runbook: docs/runbooks/consumer-lag-unknown.md
            console: '/console/{{ with $labels.stream }}streams/{{ . }}/consumers{{ end }}'
        # With a retention below eight hours, it waits until half of the retention has passed.
        - alert: AnabranchRecordsExpire
          expr: |
            min by (cluster, namespace, stream, consumer) (anabranch_consumer_expiry_seconds) < 4 * 3600
            unless min by (cluster, namespace, stream, consumer) (anabranch_consumer_expiry_seconds)
              > max by (cluster, namespace, stream, consumer) (anabranch_consumer_lag_seconds)
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: 'Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} loses its oldest records in {{ $value | humanizeDuration }}'
            runbook: docs/runbooks/records-expire.md
            console: '/console/streams/{{ $labels.stream }}/consumers'
        - alert: AnabranchPipeNotReady
          expr: min by (cluster, namespace, pipe) (anabranch_pipe_ready) == 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Pipe {{ $labels.pipe }} does not process its records: kubectl get pipe {{ $labels.pipe }} shows why'
            runbook: docs/runbooks/pipe-not-ready.md
            console: '/console/pipes'
        # The second part finds a series that begins above 0, which has no increase.
        - alert: AnabranchPipeDeadLetters
          expr: |
            sum by (cluster, namespace, pipe) (increase(anabranch_pipe_records_given_up_total[15m])) > 0
            or sum by (cluster, namespace, pipe) (anabranch_pipe_records_given_up_total unless anabranch_pipe_records_given_up_total offset 15m) > 0
            or max by (cluster, namespace, pipe) (anabranch_pipe_dead_letters) > 0
          labels: {severity: warning}
          annotations:
            summary: 'Pipe {{ $labels.pipe }} has dead-lettered or discarded records'
            runbook: docs/runbooks/pipe-dead-letters.md
            console: '/console/pipes'
        - alert: AnabranchPipeRecordsExpired
          expr: |
            sum by (cluster, namespace, pipe) (increase(anabranch_pipe_records_expired_total[1h])) > 0
            or sum by (cluster, namespace, pipe) (anabranch_pipe_records_expired_total unless anabranch_pipe_records_expired_total offset 1h) > 0
          labels: {severity: warning}
          annotations:
            summary: 'Records expired or were purged before pipe {{ $labels.pipe }} read them'
            runbook: docs/runbooks/pipe-records-expired.md
            console: '/console/pipes'
        - alert: AnabranchMirrorLag
          expr: max by (cluster, namespace, stream, pipe) (anabranch_mirror_lag_seconds) > 300
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Mirror {{ $labels.pipe }} is {{ $value | humanizeDuration }} behind its source'
            runbook: docs/runbooks/mirror-lag.md
            console: '/console/pipes'
        - alert: AnabranchMirrorPositions
          # A mirror that does not reach its source has an alert of its own.
          expr: |
            (
              max by (cluster, namespace, stream, pipe) (anabranch_mirror_positions_age_seconds) > 60
              or max by (cluster, namespace, stream, pipe) (anabranch_mirror_unknown_positions) > 0
            )
            unless max by (cluster, namespace, stream, pipe) (anabranch_mirror_lag_seconds) > 60
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Mirror {{ $labels.pipe }} has old or unknown positions of consumers, so a failover would repeat records'
            runbook: docs/runbooks/mirror-positions.md
            console: '/console/pipes'
        - alert: AnabranchQueueLimitReached
          expr: max by (cluster, namespace, stream, queue) (anabranch_queue_limit_reached) == 1
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Queue {{ $labels.queue }} of stream {{ $labels.stream }} has reached a limit, and holds back records'
            runbook: docs/runbooks/queue-limit-reached.md
        - alert: AnabranchQueueDeadLetters
          expr: |
            max by (cluster, namespace, stream, queue) (anabranch_queue_dead_letter_visible_records + anabranch_queue_dead_letter_in_flight_records) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Queue {{ $labels.queue }} of stream {{ $labels.stream }} has dead letters'
            runbook: docs/runbooks/queue-dead-letters.md
        # With a retention below eight hours, it waits until half of the retention has passed. The age leaves out dead letters.
        - alert: AnabranchQueueBacklogExpiring
          expr: |
            min by (cluster, namespace, stream, queue) (anabranch_queue_expiry_seconds) < 4 * 3600
            unless (
              min by (cluster, namespace, stream, queue) (anabranch_queue_expiry_seconds)
                > max by (cluster, namespace, stream, queue) (anabranch_queue_oldest_record_age_seconds)
              unless max by (cluster, namespace, stream, queue) (
                anabranch_queue_dead_letter_visible_records + anabranch_queue_dead_letter_in_flight_records
              ) > 0
            )
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: 'Queue {{ $labels.queue }} of stream {{ $labels.stream }} loses its oldest records in {{ $value | humanizeDuration }}'
            runbook: docs/runbooks/queue-backlog-expiring.md
        # The count is stored with the queue, so another operator continues it. It has gaps while it is unknown.
        - alert: AnabranchQueueRecordsExpired
          expr: |
            max by (cluster, namespace, stream, queue) (anabranch_queue_expired_records)
              > min by (cluster, namespace, stream, queue) (min_over_time(anabranch_queue_expired_records[1h]))
          labels: {severity: warning}
          annotations:
            summary: 'Records of queue {{ $labels.queue }} expired before their acknowledgement'
            runbook: docs/runbooks/queue-records-expired.md
        - alert: AnabranchHotKey
          expr: max by (cluster, namespace, stream) (anabranch_autoscaler_hot_keys) > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: 'One partition key of stream {{ $labels.stream }} exceeds the limit of a shard'
            runbook: docs/runbooks/hot-key.md
            console: '/console/streams/{{ $labels.stream }}'
        - alert: AnabranchScalingLimited
          expr: max by (cluster, namespace, stream) (anabranch_autoscaler_limited) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Stream {{ $labels.stream }} needs more shards than its limits allow'
            runbook: docs/runbooks/scaling-limited.md
            console: '/console/streams/{{ $labels.stream }}/autoscaler'
        - alert: AnabranchPrometheusUnavailable
          expr: increase(anabranch_autoscaler_prometheus_failures_total[5m]) > 10
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'The autoscaler misses metrics in Prometheus and reads them from the pods'
            runbook: docs/runbooks/prometheus-unavailable.md
        - alert: AnabranchLoadUnknown
          expr: sum by (cluster, namespace) (max by (cluster, namespace, stream) (anabranch_autoscaler_unmeasured_shards)) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'The autoscaler does not know the load of {{ $value }} of its shards'
            runbook: docs/runbooks/load-unknown.md
        - alert: AnabranchStorageLow
          expr: max by (cluster, namespace, pod, instance) (anabranch_store_low) > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} is full, and takes no records'
            description: >-
              {{ $of := printf "{namespace=%q,pod=%q,instance=%q}" $labels.namespace $labels.pod $labels.instance -}}
              {{ range query (print "anabranch_store_room_bytes" $of) }}{{ humanize1024 .Value }}B are free for records. {{ end -}}
              {{ range query (print "anabranch_store_full_in_seconds" $of " < Inf") }}It is full in {{ humanizeDuration .Value }}. {{ end -}}
              {{ range query (print "sort_desc(anabranch_store_stream_bytes" $of ")") }}{{ .Labels.stream }} uses {{ humanize1024 .Value }}B. {{ end -}}
              "anabranch streams purge STREAM --before 1h" frees space.
            runbook: docs/runbooks/storage-low.md
        - alert: AnabranchDiskCorruption
          expr: max by (cluster, namespace, pod, instance) (anabranch_store_damaged_entries) > 0
          labels: {severity: critical}
          annotations:
            summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} returns corrupt data'
            runbook: docs/runbooks/disk-corruption.md
        - alert: AnabranchClockWrong
          expr: max by (cluster, namespace, pod, instance) (anabranch_clock_doubt_seconds{reason!="stopped"}) > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: 'The clock of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} has jumped, or differs from the others'
            runbook: docs/runbooks/clock-wrong.md
        - alert: AnabranchPutsFailing
          expr: |
            sum by (cluster, namespace, stream) (
              rate(anabranch_stream_put_failed_records_total[2m])
                or irate(anabranch_stream_put_failed_records_total[4m]) and anabranch_stream_put_failed_records_total
            ) > 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: 'Puts to stream {{ $labels.stream }} fail with a server error'
            runbook: docs/runbooks/puts-failing.md
            console: '/console/streams/{{ $labels.stream }}'
        - alert: AnabranchUnderReplicated
          expr: max by (cluster, namespace, stream) (anabranch_operator_shards_under_replicated) > 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: 'Stream {{ $labels.stream }} has too few caught-up replicas in {{ $value }} of its shards'
            runbook: docs/runbooks/under-replicated.md
            console: '/console/pods'
        - alert: AnabranchLinkBroken
          expr: max by (cluster, namespace) (anabranch_operator_broken_links) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Some pods of the namespace {{ $labels.namespace }} cannot reach a shard pod that runs'
            runbook: docs/runbooks/link-broken.md
            console: '/console/pods'
        - alert: AnabranchWatchFailing
          expr: max by (cluster, namespace, pod, instance) (anabranch_kubernetes_watch_stale_seconds) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: '{{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} receives no changes from the Kubernetes API'
            runbook: docs/runbooks/watch-failing.md
        - alert: AnabranchShardsExposed
          expr: max by (cluster, namespace, pool) (anabranch_operator_shards_exposed) > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: '{{ $value }} shards of pool {{ $labels.pool }} would lose their majority with one zone'
            runbook: docs/runbooks/shards-exposed.md
            console: '/console/pods'
        - alert: AnabranchNoMajority
          expr: max by (cluster, namespace, stream) (anabranch_operator_shards_unavailable) > 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: 'Stream {{ $labels.stream }} has no majority in {{ $value }} of its shards, so puts fail'
            runbook: docs/runbooks/no-majority.md
            console: '/console/pods'
        - alert: AnabranchDataLost
          expr: max by (cluster, namespace, stream) (anabranch_operator_shards_lost) > 0
          labels: {severity: critical}
          annotations:
            summary: 'Stream {{ $labels.stream }} has lost most or all replicas of {{ $value }} of its shards'
            runbook: docs/runbooks/data-lost.md
            console: '/console/pods'
        - alert: AnabranchOperatorDown
          expr: namespace:anabranch_operator_reconciles:increase3m == 0
          for: 3m
          labels: {severity: critical}
          annotations:
            summary: 'No operator reconciles the namespace {{ $labels.namespace }}, so conditions and replication alerts are outdated'
            runbook: docs/runbooks/operator-down.md
        - alert: AnabranchNotReconciled
          expr: max by (cluster, namespace) (anabranch_operator_objects_not_reconciled) > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: 'The operator does not apply the spec of some streams or pools in the namespace {{ $labels.namespace }}'
            runbook: docs/runbooks/not-reconciled.md
        - alert: AnabranchWorkerDown
          expr: |
            (count by (cluster, namespace) (anabranch_worker_pipes)
              or 0 * (max by (cluster, namespace) (anabranch_operator_pipes) > 0)) == 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: 'No worker runs the pipes of the namespace {{ $labels.namespace }}'
            runbook: docs/runbooks/worker-down.md
            console: '/console/pipes'
        # A disk grows steadily until the retention period is over, so the trend counts only in its last 30 %. The clamp is the reserve.
        # In the last fifth, the stream that fills it is about to be throttled.
        - alert: AnabranchDiskFilling
          expr: |
            max by (cluster, namespace, pod, instance) (
              (predict_linear(anabranch_store_free_bytes[1h], 4 * 3600)
                < bool clamp(0.05 * (anabranch_store_free_bytes + anabranch_store_disk_bytes), 2 ^ 28, 2 ^ 30))
              * (anabranch_store_free_bytes / (anabranch_store_free_bytes + anabranch_store_disk_bytes) < bool 0.3)
            ) > 0
            or max by (cluster, namespace, pod, instance) (anabranch_store_room_bytes < bool anabranch_store_disk_bytes / 4) > 0
          for: 1m
          labels: {severity: warning}
          annotations:
            summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} is running out of space'
            description: >-
              {{ $of := printf "{namespace=%q,pod=%q,instance=%q}" $labels.namespace $labels.pod $labels.instance -}}
              {{ range query (print "anabranch_store_room_bytes" $of) }}{{ humanize1024 .Value }}B are free for records. {{ end -}}
              {{ range query (print "anabranch_store_full_in_seconds" $of " < Inf") }}It is full in {{ humanizeDuration .Value }}. {{ end -}}
              {{ range query (print "sort_desc(anabranch_store_stream_bytes" $of ")") }}{{ .Labels.stream }} uses {{ humanize1024 .Value }}B. {{ end -}}
              "anabranch streams purge STREAM --before 1h" frees space.
            runbook: docs/runbooks/disk-filling.md
        # Longer than the longest backupInterval of the chart. The time is 0 until there is a point. One in the future proves nothing.
        - alert: AnabranchBackupBehind
          expr: |
            max by (cluster, namespace) (abs(time() - anabranch_backup_last_complete_point_timestamp_seconds)) > 120
              or max by (cluster, namespace) (anabranch_backup_damaged) == 1
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: 'The bucket has no recent and complete restore point{{ with $labels.namespace }} of the namespace {{ . }}{{ end }}'
            runbook: docs/runbooks/backup-behind.md
        # The first check is reported after two rounds.
        - alert: AnabranchBackupUnchecked
          expr: max by (cluster, namespace) (anabranch_backup_unchecked) == 1
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: 'The backup{{ with $labels.namespace }} of the namespace {{ . }}{{ end }} is not checked for lost objects'
            runbook: docs/runbooks/bucket-failing.md
        # A shard that fails is tried again every 30 seconds.
        - alert: AnabranchTieringFailing
          expr: sum by (cluster, namespace, pod, instance) (increase(anabranch_tier_failures_total[4m])) > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: '{{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} cannot move records to the bucket'
            runbook: docs/runbooks/bucket-failing.md
        # A restore or a drill stops deletions for an hour, and they are tried hourly.
        - alert: AnabranchBucketGrowing
          expr: max by (cluster, namespace) (anabranch_backup_collection_failing) == 1
          for: 3h
          labels: {severity: warning}
          annotations:
            summary: 'Old objects{{ with $labels.namespace }} of the namespace {{ . }}{{ end }} are not deleted from the bucket'
            runbook: docs/runbooks/bucket-failing.md
        # Automatic renewal usually begins when a third of the lifetime is left.
        - alert: AnabranchCertificateExpiring
          expr: |
            min by (cluster, namespace, certificate) (
              anabranch_certificate_expiry_timestamp_seconds - time()
                < (anabranch_certificate_expiry_timestamp_seconds - anabranch_certificate_start_timestamp_seconds) / 6
            ) < 14 * 86400
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'The {{ $labels.certificate }} certificate {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}'
            runbook: docs/runbooks/certificate-expiring.md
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
    team: platform
spec:
  replicas: 6
  shardsPerPod: 100
  storage:
    size: 500Gi
    storageClassName: local-nvme
  resources:
    limits:
      memory: 1Gi
    requests:
      cpu: 100m
      memory: 256Mi
  topologySpread: Required
  tolerations:
  - effect: NoSchedule
    key: disks
    operator: Exists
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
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
    team: platform
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kinesis-anabranch-upgrade-crds
subjects:
  - kind: ServiceAccount
    name: anabranch-upgrade-crds
    namespace: kinesis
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
    team: platform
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
        team: platform
    spec:
      restartPolicy: Never
      serviceAccountName: anabranch-upgrade-crds
      imagePullSecrets:
        - name: registry
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      tolerations:
      - key: control
        operator: Exists
      containers:
        - name: upgrade-crds
          image: registry.example/anabranch@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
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
