# Values of the Anabranch chart. The defaults keep three replicas of every record, and fit on one node.
# Comments with PRODUCTION name what only you can choose: zones, sizes, certificates, keys and a bucket.

# AWS account of the namespace: 12 digits in quotes. It is part of every ARN. If you change it later, every client has to
# change too.
accountId: "000000000000"
# AWS region of the namespace. It is part of every ARN and signature.
region: us-east-1

image:
  # `make image` builds localhost/anabranch. Load it into the nodes, or push it to a registry and set that name here.
  repository: localhost/anabranch
  # Image tag. Defaults to the appVersion of the chart. PRODUCTION: set digest (sha256:…) instead.
  tag: ""
  # Image digest. It replaces the tag.
  digest: ""
  # Pull policy of the image.
  pullPolicy: IfNotPresent
# Image pull Secrets: [{name: registry}].
imagePullSecrets: []

# Replaces the name of the chart in the names of objects.
nameOverride: ""
# Replaces the prefix of the names of objects.
fullnameOverride: ""
# Labels for all objects of the chart, and for all that the operator and the gateways create, including pods and volume claims.
commonLabels: {}
# Annotations for the same objects.
commonAnnotations: {}
# For a parent chart with `condition: anabranch.enabled`. This chart ignores it.
enabled: true

# User and group ID of all pods. `platform` sets none and leaves them to the cluster, as OpenShift requires.
podUser: 65532
# Address that all pods listen on. "::" is IPv6 and IPv4, or only IPv4 on a node without IPv6. 0.0.0.0 is only IPv4.
listenAddress: "::"

# CPU and memory of the pods that the operator creates, if their manifest sets none. The CPU request also applies if the manifest
# says nothing of CPU.
defaultResources:
  # For shard pods.
  shard:
    requests: {cpu: 100m, memory: 256Mi}
  # For the functions of pipes.
  function:
    requests: {cpu: 100m}
  # For the sidecar of each function. Empty: requests of 10m and 16Mi, and a limit of 128Mi.
  sidecar: {}

# Scheduling of all pods, including shard and function pods. A field in the values or the manifest of a pod replaces the one here.
defaultScheduling:
  # Node selector of the pods.
  nodeSelector: {}
  # Tolerations of the pods.
  tolerations: []
  # Affinity rules of the pods.
  affinity: {}
  # Priority class of the pods.
  priorityClassName: ""

# The pods of the Job that upgrades the CRDs, and of `helm test`. They are scheduled like the operator.
hooks:
  # CPU and memory of each container. Empty: as operator.resources.
  resources: {}
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods. Turn off injected sidecars that would keep them running: {linkerd.io/inject: disabled}.
  podAnnotations: {}

rbac:
  # Let the roles admin and edit manage streams and pipes, and read and write records. Let the role view see the objects. It
  # needs cluster-wide permissions. null: as crds.upgrade, but off in `helm install` if the namespace has an owner.
  aggregate: null

crds:
  # Helm installs the files in crds/ once and never updates them. With upgrade: true, a Job updates the CRDs before each
  # `helm upgrade`. It never deletes a CRD or replaces a newer one. Set it to false if you have no cluster-wide permissions. That
  # also omits the roles for users and the admission policies, unless their own values are true.
  upgrade: true
  # false: omit only that Job, because a tool such as Argo CD or Flux updates the CRDs. The admission policies stay.
  hook: true

# Accept every request, with any credentials. Only for a laptop: anyone who can reach the Service can read, write and delete
# all streams.
allowAnonymous: false

credentials:
  # Let the first gateway generate an access key with all permissions, in a Secret that upgrades and rollbacks keep.
  # PRODUCTION: use this key for administration only, and create keys with fewer permissions for applications. Each Secret
  # of the namespace with the label anabranch.dev/credentials: "true" is one key: accessKeyId, secretAccessKey and optionally
  # userName, accountId and allow. Changes take effect without a restart.
  create: true
  # Use this key instead of a generated one.
  accessKeyId: ""
  # Secret access key of accessKeyId.
  secretAccessKey: ""

# Encryption at rest, for streams with DataStream.spec.encryption.
encryption:
  # A Secret with the key file in `encryption-keys.yaml`.
  keysSecretName: ""

# A bucket for old records and continuous backup: docs/operate/bucket.md. PRODUCTION: without it, a cluster has no backup.
objectStore:
  # The bucket and a prefix that only this installation uses: s3://streams/production, or with gs:// or az://. Empty: no bucket.
  url: ""
  # URL of the server, such as an S3-compatible one. Defaults to that of the cloud.
  endpoint: ""
  # Region of an S3 bucket.
  region: ""
  # With az://: the name of the storage account.
  storageAccount: ""
  # A Secret with accessKeyId and secretAccessKey, for gs:// with serviceAccountKey, and for az:// with accountKey. Empty: the
  # operator and the shard pods use the workload identity of their ServiceAccounts.
  credentialsSecretName: ""
  # Annotations for the ServiceAccounts of the operator and the shard pods only: {eks.amazonaws.com/role-arn: …}.
  serviceAccountAnnotations: {}
  # CA certificates for an https endpoint. Defaults to those of the image.
  ca: {secretName: "", key: ca.crt}
  # A Secret with the recovery key in `key`. With it, the backup includes access keys, encryption keys and the Secrets of pipes,
  # and the operator may read all Secrets of the namespace. Keep a copy outside of the cluster.
  recoveryKeySecretName: ""
  # How long records stay on the volumes, for streams without localRetention. A change restarts the shard pods, one at a time.
  localRetention: 24h
  # Time between restore points, at most 5m.
  backupInterval: 10s
  # How long restore points are kept, at least 12h. Empty: as long as before, and at least 24h.
  restoreWindow: ""
  # IfEmpty: a new installation restores the newest point of the prefix. It waits until the installation that wrote it has stopped.
  restore: Never
  # With restore: use the last point before this time, such as "2026-01-31T12:00:00Z".
  restoreTo: ""

operator:
  # Namespace: the operator manages only its own namespace and has no permissions in others.
  # AllNamespaces: the operator also manages every namespace in which this chart is installed with operator.enabled: false. It
  # can read the ConfigMap `anabranch-installation` in all namespaces. Those installations grant all other permissions.
  watch: Namespace
  # false: install no operator here. The operator in the namespace elsewhere.namespace, which must have watch: AllNamespaces,
  # manages this namespace. Gateways, credentials and shard pods remain separate for each namespace.
  enabled: true
  elsewhere:
    # Namespace of the operator that manages this one, with enabled: false.
    namespace: ""
    # ServiceAccount of that operator: <fullname>-operator.
    serviceAccountName: anabranch-operator
  # Number of operator pods. With two, one is the leader and the other on standby. With one, changes to streams wait while it
  # restarts. Puts and reads continue without an operator, also in the middle of a reshard.
  replicas: 2
  # CPU and memory of each pod.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 768Mi}
  # PodDisruptionBudget. Applies to two or more replicas.
  podDisruptionBudget: {maxUnavailable: 1}
  # Node selector of the pods.
  nodeSelector: {}
  # Tolerations of the pods.
  tolerations: []
  # Affinity rules of the pods.
  affinity: {}
  # Priority class of the pods.
  priorityClassName: ""
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods.
  podAnnotations: {}
  # More volumes, as in the `volumes` of a pod.
  extraVolumes: []
  # Mounts of extraVolumes, as in the `volumeMounts` of a container.
  extraVolumeMounts: []
  # Flags without a value in this file. `anabranch-operator --help` lists all flags.
  extraArgs: []
  # More environment variables: [{name: ANABRANCH_LOG, value: debug}]
  extraEnv: []

gateway:
  # Number of gateway pods. They are stateless. PRODUCTION: two for each zone.
  replicas: 2
  # CPU and memory of each pod. Request bodies get an eighth of the memory limit, at most 256 MiB. Further puts are throttled.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
  autoscaling:
    # Scale the gateways with a HorizontalPodAutoscaler. Requires metrics-server. Replaces `replicas`.
    enabled: false
    # Minimum number of pods.
    minReplicas: 2
    # Maximum number of pods.
    maxReplicas: 10
    # Target CPU usage, in percent of the requested CPU.
    targetCPUUtilizationPercentage: 70
    # The `behavior` of the HorizontalPodAutoscaler.
    behavior: {}
  # PodDisruptionBudget. Applies to two or more replicas.
  podDisruptionBudget: {maxUnavailable: 1}
  # ShardPool for streams that are created through the AWS API (CreateStream). Empty: each of these streams gets its own pods.
  defaultPool: shared
  # Key of at least 32 characters that protects shard iterators, pagination tokens and temporary credentials. By default, the
  # first gateway generates it, and it stays after an uninstallation. Anyone with it can assume every role, so keep it out of Git.
  tokenKey: ""
  # Replicas of each shard of streams that are created through the AWS API: 1, 3 or 5. Existing streams keep theirs. With 1,
  # the loss of a disk loses records.
  defaultReplicationFactor: 3
  # Offer CreateChannel and the other operations of channels. Gateways then may write Pipe objects.
  channels: true
  # How long a stopping pod may take to finish in-flight requests.
  terminationGracePeriodSeconds: 30
  # Node selector of the pods.
  nodeSelector: {}
  # Tolerations of the pods.
  tolerations: []
  # Affinity rules of the pods.
  affinity: {}
  # Spread pods over nodes and zones if possible.
  topologySpread: true
  # Priority class of the pods.
  priorityClassName: ""
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods.
  podAnnotations: {}
  # More volumes, as in the `volumes` of a pod.
  extraVolumes: []
  # Mounts of extraVolumes, as in the `volumeMounts` of a container.
  extraVolumeMounts: []
  # Flags without a value in this file, such as --max-connections=4096. `anabranch gateway --help` lists all flags.
  extraArgs: []
  # More environment variables, as in the `env` of a container.
  extraEnv: []

# Workers run the pipes of the namespace: they send the records of streams to functions, databases and other targets.
worker:
  # Number of worker pods. They share the pipes. With two or more, a pipe continues within seconds when a node fails.
  replicas: 2
  # Secret with accessKeyId and secretAccessKey. The key needs the permissions to read the streams of all pipes. Defaults to the
  # key of credentials.create. Without any key, there are no workers. Changes take effect without a restart.
  credentialsSecretName: ""
  # An existing ServiceAccount for the pods, for example one with a cloud role. The chart grants it the Role of workers.
  serviceAccountName: ""
  # Admit a Pipe, a ShardPool or the podTemplate of a DataStream only if its author may use the streams, Secrets and pod settings
  # in it. Without these ValidatingAdmissionPolicies, the permission to create a Pipe gives all of them. They are cluster-scoped,
  # so auto follows crds.upgrade, but is off in `helm install` if the namespace has an owner. PRODUCTION: true.
  admissionPolicy: auto
  # CPU and memory of each pod. A pipe to S3 collects up to 64 MiB for each folder.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}
  # Node selector of the pods.
  nodeSelector: {}
  # Tolerations of the pods.
  tolerations: []
  # Affinity rules of the pods.
  affinity: {}
  # Priority class of the pods.
  priorityClassName: ""
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods.
  podAnnotations: {}
  # More volumes, as in the `volumes` of a pod.
  extraVolumes: []
  # Mounts of extraVolumes, as in the `volumeMounts` of a container.
  extraVolumeMounts: []
  # Flags without a value in this file. `anabranch worker --help` lists all flags.
  extraArgs: []
  # More environment variables, as in the `env` of a container.
  extraEnv: []

# The Service for AWS clients. Their endpoint URL is http://<name>.<namespace>.svc.
service:
  # Name of the Service. Defaults to the name of the release.
  name: ""
  # Type of the Service.
  type: ClusterIP
  # Port without TLS, for HTTP/1.1 and HTTP/2 (h2c).
  port: 80
  # Annotations of the Service.
  annotations: {}
  # Class of the load balancer, for type LoadBalancer.
  loadBalancerClass: ""
  # CIDR ranges that may connect, for type LoadBalancer.
  loadBalancerSourceRanges: []
  # The `externalTrafficPolicy` of the Service.
  externalTrafficPolicy: ""
  # Send each client to a gateway in its own zone, if one is ready. Needs Kubernetes 1.31. With pool.requiredZones, the gateways
  # must then spread evenly over the zones. PRODUCTION: true, because clouds charge for traffic between zones.
  preferSameZone: false
  # The `ipFamilyPolicy` of the Service. PreferDualStack gives it an address of each family that the cluster has.
  ipFamilyPolicy: ""

tls:
  # A Secret of type kubernetes.io/tls, for example from cert-manager, with a certificate for the names of the Service. Empty:
  # no TLS. Renewed certificates take effect without a restart. PRODUCTION: without TLS, records cross the network unencrypted.
  secretName: ""
  # Port of the Service with TLS.
  port: 443
  # Accept only TLS: the Service loses its other port, workers use TLS, and the console moves to port 9568 with TLS.
  only: false
  # With only: the name by which workers reach the gateways. The certificate must contain it. Defaults to
  # <service>.<namespace>.svc.
  serverName: ""
  # With only: the CA certificates that workers trust. secretName defaults to tls.secretName. An empty key: those of the image.
  ca: {secretName: "", key: ca.crt}

# Mutual TLS between gateways, shard pods and the operator.
internalTls:
  # Let the operator issue and renew the certificate, unless secretName names one. One upgrade turns this on or off under load.
  # null: on, unless secretName is "". Without TLS, records cross the network between nodes unencrypted, and any pod can read and
  # write them if the cluster does not enforce NetworkPolicies.
  managed: null
  # A Secret with tls.crt, tls.key and ca.crt, for example from cert-manager. All components use the same certificate, as
  # servers and as clients. Its DNS name must be serverName. Renewed certificates take effect without a restart.
  secretName: null
  # Strict: accept only TLS. Permissive: also accept plain text. To turn TLS with secretName on or off in a running installation,
  # first upgrade to Permissive, wait until all pods have been replaced, and then upgrade to the final setting. The chart rejects
  # an upgrade that skips a step.
  mode: Strict
  # DNS name in the certificate. It does not have to resolve.
  serverName: shard.anabranch

# The shared ShardPool, for streams without their own pods. Uninstalling the release keeps it.
pool:
  # Create the pool.
  create: true
  # Deny the deletion of any ShardPool of the namespace that streams use, and guard the retention, the encryption and the purges of
  # streams, with ValidatingAdmissionPolicies. They need cluster-wide permissions.
  # null: as crds.upgrade, but off in `helm install` if the namespace has an owner.
  admissionPolicy: null
  # Name of the ShardPool.
  name: shared
  # Fixed number of pods. null: the number follows the shards, between minReplicas and maxReplicas.
  replicas: null
  # Minimum number of pods. Each replica of a shard needs a pod of its own.
  minReplicas: 3
  # Maximum number of pods.
  maxReplicas: 10
  # Replicas of open shards for each pod. More open shards require more pods. Closed shards count only by their bytes.
  shardsPerPod: 100
  storage:
    # Size of each pod's volume. Use at least 1Gi. Existing volumes grow with it, but never shrink. PRODUCTION: see "Size a volume"
    # in docs/deploy/sizing.md.
    size: 10Gi
    # Storage class of the volumes. Defaults to that of the cluster. PRODUCTION: a class with local disks or fast network disks,
    # because every put waits for an fsync.
    storageClassName: ""
  # CPU and memory of each pod.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
  # Spread over nodes and zones: Preferred, Required (evenly over the nodes, or pods stay pending) or Disabled.
  topologySpread: Preferred
  # Run at most one shard pod on each node. Further pods stay pending.
  onePodPerNode: false
  # Spread the pods evenly over at least this number of zones, or leave them pending. null: zones are only preferred.
  requiredZones: null
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods.
  podAnnotations: {}
  # An existing ServiceAccount for the pods. The chart grants it the Role of shard pods.
  serviceAccountName: ""
  # More volumes, as `volumes` of a ShardPool.
  extraVolumes: []
  # Mounts of extraVolumes, below /mnt/.
  extraVolumeMounts: []
  # Node selector of the pods.
  nodeSelector: {}
  # Tolerations of the pods.
  tolerations: []
  # Affinity rules of the pods.
  affinity: {}
  # Priority class of the pods.
  priorityClassName: ""

placement:
  # Rebalance between the pods that have been reachable for this number of seconds: move shards to new pods and away from pods
  # with a high load, and distribute leaders. 0 disables it.
  rebalanceAfterSeconds: 60
  # Replace the replicas of an unreachable pod after this number of seconds, if its node or volume is lost. They are copied to
  # other pods, and the pool grows within its limits if necessary. Use more than the time that a node takes to restart. Until
  # then, shards have one replica less. 0 disables it.
  replaceAfterSeconds: 600
  # Maximum rate at which each shard pod copies records to replicas on other pods that catch up: after lost disks, restarts and
  # moves. New records do not count towards it, and puts never wait for it. Defaults to 32MiB per second; `off` removes the
  # limit. A change restarts the shard pods, one at a time.
  catchUpRate: ""

serviceAccount:
  # Annotations for all ServiceAccounts, for clouds that bind roles to them.
  annotations: {}

networkPolicy:
  # Allow only the necessary traffic: from clients to gateways, from Prometheus to the metrics ports, between the components, to
  # DNS and to the Kubernetes API. Has no effect if the network plugin does not enforce NetworkPolicies.
  enabled: true
  # Peers that may connect to the gateways, such as [{namespaceSelector: {matchLabels: {team: shop}}}]. Workers, functions and
  # `helm test` always may. Empty: all pods in the cluster.
  clients: []
  # Peers that may connect to the metrics ports and the console. Empty: all pods in the cluster.
  monitoring: []
  # Ports of the Kubernetes API servers, not of their Service.
  apiServerPorts: [443, 6443]
  # Ports of the DNS pods. Those of OpenShift use 5353.
  dnsPorts: [53, 5353]
  # Ports of the pods behind prometheus.url. The port of the URL is always allowed.
  prometheusPorts: [9090]
  # More `ingress` rules for all pods, for example for a service mesh.
  extraIngress: []
  # More `egress` rules for the gateways, the operator and Prometheus. The egress of other pods is not limited.
  extraEgress: []

podMonitor:
  # auto: create a PodMonitor if the cluster has that kind (Prometheus Operator). Or true or false.
  enabled: auto
  # Scrape interval.
  interval: 15s
  # Labels that your Prometheus selects by: {release: prometheus}.
  labels: {}

prometheus:
  # URL of Prometheus for the autoscaler, such as http://prometheus.monitoring:9090. It may end with parameters for each query, such
  # as ?latency_offset=1s. Empty: the autoscaler reads the load from the shard pods.
  url: ""
  # Labels to select series by: {cluster: east}. Installations are kept apart without them. With operator.watch: AllNamespaces,
  # the label namespace is ignored.
  labels: {}
  # Headers of queries, for example for a tenant: {X-Scope-OrgID: streams}.
  headers: {}
  # Bearer token for Prometheus: an entry of a Secret in this namespace.
  bearerToken: {secretName: "", key: token}
  # Basic authentication for Prometheus: a Secret in this namespace with the keys username and password.
  basicAuth: {secretName: ""}
  # CA certificates for an https URL. Defaults to those of the image.
  ca: {secretName: "", key: ca.crt}
  # Install a small Prometheus that only serves the autoscaler. It replaces url for this namespace.
  install: false
  # Image of that Prometheus.
  image: prom/prometheus:v3.5.0
  # Pull policy of that image.
  imagePullPolicy: IfNotPresent
  # Scrape interval of that Prometheus. The autoscaler asks the shard pods too while a sample is older than 10 s.
  scrapeInterval: 5s
  # How long that Prometheus keeps samples.
  retention: 6h
  # CPU and memory of that Prometheus. The limit is enough for 10,000 shards with three replicas.
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 1536Mi}
  # Node selector of that Prometheus.
  nodeSelector: {}
  # Tolerations of that Prometheus.
  tolerations: []
  # Affinity rules of that Prometheus.
  affinity: {}
  # Priority class of that Prometheus.
  priorityClassName: ""
  # Labels of that Prometheus.
  podLabels: {}
  # Annotations of that Prometheus.
  podAnnotations: {}

prometheusRules:
  # Recording rules and alerts. auto: create a PrometheusRule if the cluster has that kind. Or true or false.
  enabled: auto
  # Labels that your Prometheus selects by: {release: prometheus}.
  labels: {}

dashboards:
  # Create ConfigMaps with the Grafana dashboards.
  enabled: false
  # Labels by which the sidecar of the Grafana chart finds the ConfigMaps.
  labels: {grafana_dashboard: "1"}

# Log format of all pods.
logFormat: json

# `helm test` creates a stream, puts and gets a record, and deletes the stream. It needs credentials.create or allowAnonymous.
tests:
  # Create the pod of `helm test`.
  enabled: true
