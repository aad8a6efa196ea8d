---
# Source: anabranch/templates/gateway/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
    - ports: [{port: admin, protocol: TCP}]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - ports:
        - {port: 6443, protocol: TCP}
    - ports: [{port: 4569, protocol: TCP}]
      to:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: anabranch, app.kubernetes.io/component: shard}}
---
# Source: anabranch/templates/operator/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
    - ports: [{port: admin, protocol: TCP}]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - ports:
        - {port: 6443, protocol: TCP}
    # Prometheus at prometheus.url.
    - ports: [{port: 10902, protocol: TCP}]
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
    - ports: [{port: admin, protocol: TCP}]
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    team: platform
spec:
  maxUnavailable: 1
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
    team: platform
spec:
  maxUnavailable: 1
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    team: platform
  annotations:
    example.com/role: anabranch
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: operator
    team: platform
  annotations:
    example.com/role: anabranch
---
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-shard
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: shard
    team: platform
  annotations:
    example.com/role: anabranch
---
# Source: anabranch/templates/worker/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: worker
    team: platform
  annotations:
    example.com/role: anabranch
---
# Source: anabranch/templates/gateway/token-key.yaml
apiVersion: v1
kind: Secret
metadata:
  name: anabranch-token-key
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    team: platform
type: Opaque
data:
  key: "bWFkZS11cC1mb3ItYS1zbmFwc2hvdC1tYWRlLXVwLWZvci1hLXNuYXBzaG90"
---
# Source: anabranch/templates/installation.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: anabranch-installation
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: installation
    team: platform
data:
  operator-namespace: kinesis
---
# Source: anabranch/templates/gateway/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    team: platform
rules:
  - apiGroups: [anabranch.dev]
    resources: [datastreams, streamconsumers]
    verbs: [get, list, watch, create, patch, update, delete]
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
  # Addresses of shard pods.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # Access keys. RBAC cannot restrict this to Secrets with a label, so do not store other Secrets in this namespace.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch]
---
# Source: anabranch/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-operator
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
  # The pool and shards of a stream, and reshards after a change of spec.shards.
  - apiGroups: [anabranch.dev]
    resources: [shardpools, shards, reshards]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [anabranch.dev]
    resources: [datastreams/status, shardpools/status, shards/status, reshards/status, streamconsumers/status]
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
  # Events.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Shard pods and their Services, NetworkPolicies and disruption budgets.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch, update, delete]
  # Expansion of volumes. The operator never creates or deletes one.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch]
  # Nodes and zones of shard pods, lost pods, and pods of functions that crash.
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anabranch-shard
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
  # Passwords and keys of targets.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
---
# Source: anabranch/templates/gateway/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-gateway
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
# Source: anabranch/templates/shard/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anabranch-shard
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    team: platform
  annotations:
    example.com/pool: inner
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
        app.kubernetes.io/part-of: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/component: gateway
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
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anabranch
              app.kubernetes.io/instance: anabranch
              app.kubernetes.io/component: gateway
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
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
            - --listen=0.0.0.0:4567
            - --admin-listen=0.0.0.0:9567
            - --namespace=kinesis
            - --account-id=123456789012
            - --region=eu-central-1
            - --token-key-file=/etc/anabranch/token/key
            - --state-dir=/var/run/anabranch
            - --tls-listen=0.0.0.0:4568
            - --tls-cert=/etc/anabranch/tls/tls.crt
            - --tls-key=/etc/anabranch/tls/tls.key
            - --max-connections=4096
          env:
            - {name: ANABRANCH_LOG_FORMAT, value: json}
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
              cpu: 50m
              memory: 64Mi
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
        - {name: internal-tls, secret: {secretName: "between-pods", defaultMode: 0440}}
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
        app.kubernetes.io/part-of: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/component: operator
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
            - --admin-listen=0.0.0.0:9567
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ANABRANCH_WATCH, value: Namespace}
            # Settings of this namespace.
            - {name: ANABRANCH_ACCOUNT_ID, value: "123456789012"}
            - {name: ANABRANCH_CATCH_UP_RATE, value: "64MiB"}
            - {name: ANABRANCH_ENCRYPTION_KEYS_SECRET, value: "record-keys"}
            - {name: ANABRANCH_IMAGE_PULL_POLICY, value: "IfNotPresent"}
            - {name: ANABRANCH_IMAGE_PULL_SECRETS, value: "registry"}
            - {name: ANABRANCH_INTERNAL_TLS_MODE, value: "Permissive"}
            - {name: ANABRANCH_INTERNAL_TLS_NAME, value: "shard.anabranch"}
            - {name: ANABRANCH_INTERNAL_TLS_SECRET, value: "between-pods"}
            - {name: ANABRANCH_LOG_FORMAT, value: "json"}
            - {name: ANABRANCH_NETWORK_POLICIES, value: "true"}
            - {name: ANABRANCH_REBALANCE_AFTER, value: "60"}
            - {name: ANABRANCH_REGION, value: "eu-central-1"}
            - {name: ANABRANCH_REPLACE_AFTER, value: "600"}
            - {name: ANABRANCH_SHARD_IMAGE, value: "registry.example/anabranch@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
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
              memory: 256Mi
            requests:
              cpu: 10m
              memory: 64Mi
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
        - {name: internal-tls, secret: {secretName: "between-pods", defaultMode: 0440}}
---
# Source: anabranch/templates/worker/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: anabranch-worker
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
        app.kubernetes.io/part-of: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/component: worker
        team: platform
    spec:
      serviceAccountName: anabranch-worker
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
      containers:
        - name: worker
          image: registry.example/anabranch@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
          imagePullPolicy: IfNotPresent
          command: [anabranch]
          args:
            - worker
            - --namespace=kinesis
            - --pod-name=$(POD_NAME)
            - --admin-listen=0.0.0.0:9567
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ANABRANCH_LOG_FORMAT, value: json}
            - {name: ANABRANCH_ENDPOINT, value: "http://anabranch.kinesis:8080"}
            - {name: AWS_REGION, value: "eu-central-1"}
            - name: AWS_ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: pipes, key: accessKeyId}}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: pipes, key: secretAccessKey}}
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
              cpu: 50m
              memory: 64Mi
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
# anabranch 0.1.0 is installed in namespace kinesis with account 123456789012, region eu-central-1.
#
# 1. Create a stream:
#
# kubectl apply -n kinesis -f - <<'END'
# apiVersion: anabranch.dev/v1alpha1
# kind: DataStream
# metadata: {name: clicks}
# spec:
#   shards: 4
#   replication: {factor: 3}
#   pool: shared
# END
# kubectl wait -n kinesis --for=condition=Ready --timeout=120s datastream/clicks
#
# 2. Put a record from your machine:
#
# kubectl port-forward -n kinesis service/anabranch 4567:8080 &
# export AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…
# export AWS_REGION=eu-central-1 AWS_ENDPOINT_URL_KINESIS=http://127.0.0.1:4567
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
# kubectl rollout status -n kinesis statefulset --selector app.kubernetes.io/component=shard
#
---
# Source: anabranch/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: anabranch
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: monitoring
    team: platform
    release: prometheus
spec:
  groups:
    - name: anabranch.recording
      rules:
        - record: stream:anabranch_incoming_bytes:rate1m
          expr: sum by (namespace, stream) (rate(anabranch_stream_incoming_bytes_total[1m]))
        - record: stream:anabranch_write_throttled_records:ratio1m
          expr: |
            sum by (namespace, stream) (rate(anabranch_stream_write_throttled_records_total[1m]))
              / (sum by (namespace, stream) (rate(anabranch_stream_write_throttled_records_total[1m]))
                 + sum by (namespace, stream) (rate(anabranch_stream_incoming_records_total[1m])) > 0)
        - record: stream:anabranch_iterator_age_seconds:p99
          expr: histogram_quantile(0.99, sum by (namespace, stream, le) (rate(anabranch_stream_iterator_age_seconds_bucket[5m])))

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
        - alert: AnabranchIteratorAge
          expr: stream:anabranch_iterator_age_seconds:p99 > 300
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Consumers of stream {{ $labels.stream }} are {{ $value | humanizeDuration }} behind'
            runbook: docs/runbooks/iterator-age.md
            console: '/console/streams/{{ $labels.stream }}/consumers'
        - alert: AnabranchConsumerLag
          expr: max by (namespace, stream, consumer) (anabranch_consumer_lag_seconds) > 300
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} is {{ $value | humanizeDuration }} behind'
            runbook: docs/runbooks/consumer-lag.md
            console: '/console/streams/{{ $labels.stream }}/consumers'
        - alert: AnabranchConsumerLagUnknown
          expr: max by (namespace, stream, consumer) (anabranch_consumer_lag_unknown_shards) > 0
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: 'The lag of consumer {{ $labels.consumer }} is unknown in {{ $value }} of its shards'
            runbook: docs/runbooks/consumer-lag-unknown.md
            console: '/console/{{ with $labels.stream }}streams/{{ . }}/consumers{{ end }}'
        - alert: AnabranchRecordsExpire
          expr: min by (namespace, stream, consumer) (anabranch_consumer_expiry_seconds) < 4 * 3600
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: 'Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} loses its oldest records in {{ $value | humanizeDuration }}'
            runbook: docs/runbooks/records-expire.md
            console: '/console/streams/{{ $labels.stream }}/consumers'
        - alert: AnabranchPipeNotReady
          expr: max by (namespace, pipe) (anabranch_pipe_ready) == 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Pipe {{ $labels.pipe }} does not process its records: kubectl get pipe {{ $labels.pipe }} shows why'
            runbook: docs/runbooks/pipe-not-ready.md
            console: '/console/pipes'
        - alert: AnabranchHotKey
          expr: max by (namespace, stream) (anabranch_autoscaler_hot_keys) > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: 'One partition key of stream {{ $labels.stream }} exceeds the limit of a shard'
            runbook: docs/runbooks/hot-key.md
            console: '/console/streams/{{ $labels.stream }}'
        - alert: AnabranchScalingLimited
          expr: max by (namespace, stream) (anabranch_autoscaler_limited) > 0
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
          expr: sum by (namespace) (max by (namespace, stream) (anabranch_autoscaler_unmeasured_shards)) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'The autoscaler does not know the load of {{ $value }} of its shards'
            runbook: docs/runbooks/load-unknown.md
        - alert: AnabranchStorageLow
          expr: max by (namespace, pod, instance) (anabranch_store_low) > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} is almost full, so its shards reject puts'
            runbook: docs/runbooks/storage-low.md
        - alert: AnabranchDiskCorruption
          expr: max by (namespace, pod, instance) (anabranch_store_damaged_entries) > 0
          labels: {severity: critical}
          annotations:
            summary: 'The disk of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} returns corrupt data'
            runbook: docs/runbooks/disk-corruption.md
        - alert: AnabranchClockWrong
          expr: max by (namespace, pod, instance) (anabranch_clock_doubt_seconds{reason!="stopped"}) > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: 'The clock of {{ if $labels.pod }}{{ $labels.pod }}{{ else }}{{ $labels.instance }}{{ end }} has jumped, or differs from the others'
            runbook: docs/runbooks/clock-wrong.md
        - alert: AnabranchPutsFailing
          expr: sum by (namespace, stream) (rate(anabranch_stream_put_failed_records_total[2m])) > 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: 'Puts to stream {{ $labels.stream }} fail, because a shard has no leader'
            runbook: docs/runbooks/puts-failing.md
            console: '/console/streams/{{ $labels.stream }}'
---
# Source: anabranch/templates/pool.yaml
apiVersion: anabranch.dev/v1alpha1
kind: ShardPool
metadata:
  name: shared
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: pool
    team: platform
  annotations:
    # Its pods store records, so it is kept when the release is uninstalled.
    helm.sh/resource-policy: keep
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
      cpu: 50m
      memory: 128Mi
  topologySpread: Required
  tolerations:
  - effect: NoSchedule
    key: disks
    operator: Exists
---
# Source: anabranch/templates/upgrade-crds.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anabranch-upgrade-crds
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
    team: platform
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
---
# Source: anabranch/templates/upgrade-crds.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kinesis-anabranch-upgrade-crds
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
    team: platform
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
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
      - pipes.anabranch.dev
    verbs: [get, patch]
---
# Source: anabranch/templates/upgrade-crds.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kinesis-anabranch-upgrade-crds
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
    team: platform
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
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
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
    team: platform
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-5"
    # A failed Job is kept for its log. The next upgrade removes it.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 120
  template:
    metadata:
      labels:
        app.kubernetes.io/part-of: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/component: upgrade-crds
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
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
