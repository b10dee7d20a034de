# Keep your changes in a file, and pass it to every `helm upgrade` with -f. An upgrade with only --set resets all
# other values to these defaults, including the retention.

# Container image. Build it from Jangada's Dockerfile, and push it to your own registry.
image:
  # Required. Example: registry.example/jangada.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# Secrets for pulling from a private registry. Example: [{name: my-registry}].
imagePullSecrets: []

# Number of cluster members: 1, 3 or 5. Each stores all data. Three tolerate one failure, and five tolerate two.
members: 3

# Node ids for pods that join an existing cluster. Use ids that the cluster has never used. Unlisted pods are initial
# members: pod 0 is node 1, pod 1 is node 2, and so on. Changing this value does not restart any pod.
# Example, to grow from one member to three: {pod-1: 2, pod-2: 3}.
joinAs: {}

# If true, a member that has lost its volume rejoins the cluster by itself, under a new node id.
autoReplace: true

# The highest cluster version to adopt. Set it to the current version when you change the image, so that you can roll
# back, and remove it afterwards. Release 2.0 has version 12.
maxClusterVersion: null

# If true, a Job runs before each upgrade and rollback, and refuses a change that would cost the quorum. It needs a Role
# in the namespace, and network access to the Kubernetes API and to the members' HTTP port.
upgradeCheck: true

# If true, an upgrade restarts no member, and a pod gets the change when you delete it (the OnDelete strategy).
pauseUpdates: false

# If true, member pods start without running a node or touching their volume, so that you can run `jangada restore`.
# Pods that are already serving keep running.
maintenance: false

# Settings of `jangada serve` for members and edges, named like its flags. By default, history has no age limit, and may
# take a fifth of the volume. Example: {retention-age: 30d}.
settings: {}

# Persistent volume for each member. It survives `helm uninstall`, and a new release with the same name reuses it.
# Kubernetes rejects later changes to these values. To grow the volumes, edit their claims, delete the StatefulSet with
# --cascade=orphan, and then upgrade with the new size.
persistence:
  size: 20Gi
  # Defaults to the cluster's default StorageClass. Choose block storage, not NFS.
  storageClass: ""

# Shared secret that members and edges use to authenticate each other and encrypt their traffic.
clusterSecret:
  # Name of an existing Secret with the key `secret` (16 bytes or more). If empty, the chart generates NAME-cluster once.
  # Required with tools that only render the chart, such as Argo CD, because they cannot look up the generated Secret.
  existingSecret: ""
  # Name of a second Secret with the key `secret`, which the pods also accept. Use it to rotate the secret.
  additionalSecret: ""

# Initial administrator, created whenever a member starts in a cluster without users. Change the password with
# `jangada user passwd`, because editing the Secret does not update an existing user. After a restore, the
# administrator gets the password in the Secret.
admin:
  # If false, no administrator is created, but clients must still authenticate. Add users with `kubectl exec`.
  enabled: true
  name: admin
  # Name of an existing Secret with the key `password`. If empty, the chart generates NAME-admin once.
  existingSecret: ""

# A CronJob that writes and verifies a backup, as the administrator helm-backup.
backup:
  enabled: false
  # Required. Name of a PersistentVolumeClaim with space for one more backup than `keep`. With the default retention and
  # `keep`, that is 2.5 times persistence.size.
  existingClaim: ""
  schedule: "17 3 * * *"
  # Defaults to the time zone of the Kubernetes controllers. Example: Europe/Lisbon.
  timeZone: ""
  # Number of backups to keep. The oldest are deleted sooner if the claim is too small.
  keep: 7
  # Name of an existing Secret with the key `password`. If empty, the chart generates NAME-backup once.
  existingSecret: ""

# A PodMonitor for the Prometheus Operator. It scrapes members and edges as helm-metrics, who may read only /metrics.
podMonitor:
  enabled: false
  # Labels by which your Prometheus selects monitors. Example: {release: kube-prometheus-stack}.
  labels: {}
  # Defaults to the scrape interval of Prometheus. Example: 30s.
  interval: ""
  # Name of an existing Secret with the key `password`. If empty, the chart generates NAME-metrics once.
  existingSecret: ""

tls:
  # Name of a Secret with tls.crt, tls.key and, for a private CA, ca.crt (cert-manager's format). Clients then use
  # ports 8883 and 8443, and the plaintext ports are closed. A renewal needs no restart.
  # The certificate must also cover NAME.NAMESPACE.svc (for joining pods) and *.NAME-nodes.NAMESPACE.svc (for edges).
  existingSecret: ""
  # Name of a Secret with ca.crt, for mTLS. Every client certificate from that CA is accepted, so use a dedicated CA.
  clientCaSecret: ""

# The Service NAME, through which clients reach the members that are ready.
service:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  # Allow NodePort or LoadBalancer without TLS, which exposes unencrypted passwords outside Kubernetes.
  # Enable this if a load balancer terminates TLS.
  allowUnencrypted: false
  annotations: {}
  # Set to Local to preserve client IP addresses, which are used in logs and for the rate limit on wrong passwords.
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # Fixed node ports, such as {mqtt: 31883, http: 30080}. With TLS, they map to the TLS ports.
  # With settings.allow-plain-mqtt, plainMqtt maps to port 1883.
  nodePorts: {}
  # For a dual-stack Service, set PreferDualStack or RequireDualStack. Pods listen on every IP family that they have.
  ipFamilyPolicy: ""
  ipFamilies: []

# A member sizes its heap from the memory limit. Avoid a CPU limit: throttling delays heartbeats and causes elections.
resources:
  requests: { cpu: "1", memory: 1Gi }
  limits: { memory: 2Gi }

# Resources of the backup and of the upgrade check.
jobResources:
  requests: { cpu: 100m, memory: 128Mi }
  limits: { memory: 1Gi }

# `required` schedules each member on a different machine. `preferred` lets them share one, as in minikube or kind.
antiAffinity: required
nodeSelector: {}
tolerations: []
# Use this, for example, to spread the members across topology.kubernetes.io/zone.
topologySpreadConstraints: []

# Edges serve clients and store nothing. Add them for more than 20,000 clients, who then use the Service NAME-edges.
edges:
  enabled: false
  # Number of edges. Each accepts 20,000 clients; run enough to serve all clients while one is down.
  # With autoscaling, this is the minimum.
  replicas: 3
  # Scale on CPU utilisation. This requires the Metrics Server, and does not account for idle clients.
  autoscaling:
    enabled: false
    maxReplicas: 12
    targetCPUUtilizationPercentage: 60
  # Accepts the same options as `service` above.
  service:
    type: ClusterIP
    allowUnencrypted: false
  # An edge holds the same state as a member, so give it as much memory.
  resources:
    requests: { cpu: "1", memory: 1Gi }
    limits: { memory: 2Gi }
  nodeSelector: {}
  tolerations: []

# The remaining values apply to both members and edges.

# Overrides NAME, which defaults to the release name plus -jangada (unless it already contains "jangada").
# Changing NAME gives the members different volumes.
fullnameOverride: ""
podAnnotations: {}
podLabels: {}
priorityClassName: ""
serviceAccountName: ""
# On OpenShift, which chooses the ids itself, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
# Extra environment variables, volumes and mounts in pod spec format, for example to mount the login-secret-file.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
