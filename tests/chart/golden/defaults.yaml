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
    - ports: [{port: admin, protocol: TCP}]
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - ports:
        - {port: 443, protocol: TCP}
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
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: operator
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: admin, protocol: TCP}]
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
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
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: anabranch
      app.kubernetes.io/instance: anabranch
      app.kubernetes.io/component: gateway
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
---
# Source: anabranch/templates/credentials.yaml
apiVersion: v1
kind: Secret
metadata:
  name: anabranch-credentials
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
    anabranch.dev/credentials: "true"
  annotations:
    # Applications use the key, so it is kept when the release is uninstalled.
    helm.sh/resource-policy: keep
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
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: gateway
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
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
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
        app.kubernetes.io/part-of: anabranch
        app.kubernetes.io/name: anabranch
        app.kubernetes.io/instance: anabranch
        app.kubernetes.io/component: gateway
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
      containers:
        - name: gateway
          image: localhost/anabranch:0.1.0
          imagePullPolicy: IfNotPresent
          command: [anabranch]
          args:
            - gateway
            - --listen=0.0.0.0:4567
            - --admin-listen=0.0.0.0:9567
            - --namespace=kinesis
            - --account-id=000000000000
            - --region=us-east-1
            - --token-key-file=/etc/anabranch/token/key
            - --state-dir=/var/run/anabranch
          env:
            - {name: ANABRANCH_LOG_FORMAT, value: json}
            - {name: ANABRANCH_DEFAULT_POOL, value: "shared"}
            - {name: ANABRANCH_DEFAULT_REPLICATION_FACTOR, value: "1"}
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
      volumes:
        # Cache of the custom resources and access keys, for a container that restarts while the Kubernetes API is unavailable. It
        # is in memory and is deleted with the pod.
        - name: state
          emptyDir: {medium: Memory, sizeLimit: 128Mi}
        - name: token
          secret: {secretName: anabranch-token-key, defaultMode: 0440}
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
spec:
  replicas: 1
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
    spec:
      serviceAccountName: anabranch-operator
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: localhost/anabranch:0.1.0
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
            - {name: ANABRANCH_ACCOUNT_ID, value: "000000000000"}
            - {name: ANABRANCH_IMAGE_PULL_POLICY, value: "IfNotPresent"}
            - {name: ANABRANCH_LOG_FORMAT, value: "json"}
            - {name: ANABRANCH_NETWORK_POLICIES, value: "true"}
            - {name: ANABRANCH_REBALANCE_AFTER, value: "60"}
            - {name: ANABRANCH_REGION, value: "us-east-1"}
            - {name: ANABRANCH_REPLACE_AFTER, value: "600"}
            - {name: ANABRANCH_SHARD_IMAGE, value: "localhost/anabranch:0.1.0"}
            - {name: ANABRANCH_SHARD_SERVICE_ACCOUNT, value: "anabranch-shard"}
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
              memory: 256Mi
            requests:
              cpu: 10m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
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
spec:
  replicas: 1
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
    spec:
      serviceAccountName: anabranch-worker
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: worker
          image: localhost/anabranch:0.1.0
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
            - {name: ANABRANCH_ENDPOINT, value: "http://anabranch.kinesis:80"}
            - {name: AWS_REGION, value: "us-east-1"}
            - name: AWS_ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: anabranch-credentials, key: accessKeyId}}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: anabranch-credentials, key: secretAccessKey}}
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
# Source: anabranch/templates/zz-notes.yaml
# anabranch 0.1.0 is installed in namespace kinesis with account 000000000000, region us-east-1.
#
# 1. Create a stream:
#
# kubectl apply -n kinesis -f - <<'END'
# apiVersion: anabranch.dev/v1alpha1
# kind: DataStream
# metadata: {name: clicks}
# spec:
#   shards: 4
#   replication: {factor: 1}
#   pool: shared
# END
# kubectl wait -n kinesis --for=condition=Ready --timeout=120s datastream/clicks
#
# 2. Put a record from your machine:
#
# kubectl port-forward -n kinesis service/anabranch 4567:80 &
# export AWS_ACCESS_KEY_ID=$(kubectl get secret -n kinesis anabranch-credentials -o jsonpath='{.data.accessKeyId}' | base64 -d)
# export AWS_SECRET_ACCESS_KEY=$(kubectl get secret -n kinesis anabranch-credentials -o jsonpath='{.data.secretAccessKey}' | base64 -d)
# export AWS_REGION=us-east-1 AWS_ENDPOINT_URL_KINESIS=http://127.0.0.1:4567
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
# Gateways, shard pods and the operator connect to each other without TLS. For production, set internalTls.secretName.
#
# Streams that are created through the AWS API have 1 replica of each shard, so the loss of a disk loses records. For production, set gateway.defaultReplicationFactor to 3.
#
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
  annotations:
    # Its pods store records, so it is kept when the release is uninstalled.
    helm.sh/resource-policy: keep
spec:
  minReplicas: 1
  maxReplicas: 10
  shardsPerPod: 100
  storage:
    size: 10Gi
  resources:
    limits:
      memory: 1Gi
    requests:
      cpu: 50m
      memory: 128Mi
  topologySpread: Preferred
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
# Source: anabranch/templates/tests/put-and-get.yaml
apiVersion: v1
kind: Pod
metadata:
  name: anabranch-test
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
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
      image: localhost/anabranch:0.1.0
      imagePullPolicy: IfNotPresent
      command: [anabranch]
      env:
        - {name: ANABRANCH_ENDPOINT, value: "http://anabranch.kinesis:80"}
        - {name: AWS_REGION, value: "us-east-1"}
        - name: AWS_ACCESS_KEY_ID
          valueFrom: {secretKeyRef: {name: anabranch-credentials, key: accessKeyId}}
        - name: AWS_SECRET_ACCESS_KEY
          valueFrom: {secretKeyRef: {name: anabranch-credentials, key: secretAccessKey}}
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      args: [put, anabranch-test, "put by helm test", --key=test]
  containers:
    # Exits after it has received a record.
    - name: get
      image: localhost/anabranch:0.1.0
      imagePullPolicy: IfNotPresent
      command: [anabranch]
      env:
        - {name: ANABRANCH_ENDPOINT, value: "http://anabranch.kinesis:80"}
        - {name: AWS_REGION, value: "us-east-1"}
        - name: AWS_ACCESS_KEY_ID
          valueFrom: {secretKeyRef: {name: anabranch-credentials, key: accessKeyId}}
        - name: AWS_SECRET_ACCESS_KEY
          valueFrom: {secretKeyRef: {name: anabranch-credentials, key: secretAccessKey}}
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 128Mi}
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
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: upgrade-crds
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
          image: localhost/anabranch:0.1.0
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
---
# Source: anabranch/templates/tests/put-and-get.yaml
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata:
  name: anabranch-test
  namespace: kinesis
  labels:
    helm.sh/chart: anabranch-0.1.0
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: anabranch
    app.kubernetes.io/name: anabranch
    app.kubernetes.io/instance: anabranch
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  shards: 1
  replication: {factor: 1}
  pool: shared
  deletionPolicy: Delete
