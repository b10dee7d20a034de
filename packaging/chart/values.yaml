# Keep your changes in a file, and give it to every `helm upgrade` with -f. An upgrade that gets only --set returns all
# other values to these defaults, including the retention.

# The image of Jangada's Dockerfile. Build it, and push it to a registry of your own.
image:
  # Required, such as registry.example/jangada.
  repository: ""
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# Such as [{name: my-registry}].
imagePullSecrets: []

# 1, 3 or 5. Each stores everything. Three survive the loss of one, and five the loss of two.
members: 3

# Pods that join a running cluster, each with a node id that the cluster has never used. The others found the cluster,
# pod 0 as node 1, pod 1 as node 2, and so on. A change restarts no pod.
#   after pod 1 has lost its volume: {pod-1: 4}
#   to grow from one member to three: {pod-1: 2, pod-2: 3}
joinAs: {}

# While this is true, a member's pod that starts leaves its volume alone, so that you can run `jangada restore` in it.
# Pods that are already serving go on.
maintenance: false

# Settings of `jangada serve` for members and edges, named like its flags. Without these two, messages are kept for
# 24 hours and up to 1 GiB, however large the volume is:
#   retention-age: 30d
#   retention-bytes: 10GiB
settings: {}

# Each member's volume. It outlasts `helm uninstall`, and a new release of the same name takes it up again.
# Kubernetes refuses a later change here. To grow the volumes, edit their claims, delete the StatefulSet with
# --cascade=orphan, and then upgrade with the new size.
persistence:
  size: 20Gi
  # By default the cluster's default class. Choose block storage, not NFS.
  storageClass: ""

# The secret by which members and edges recognise each other, and with which they encrypt their traffic.
clusterSecret:
  # A Secret of your own with the key `secret`, of 16 bytes or more. Without one, the chart generates NAME-cluster once.
  # Tools that only render the chart, such as Argo CD, cannot see what it generated before, and need your own.
  existingSecret: ""

# The first administrator, who is added whenever a member starts in a cluster without users. Change the password with
# `jangada user passwd`, because a change of the Secret does not reach a user who exists.
admin:
  # Without an administrator, clients still have to log in. Add users with `kubectl exec`.
  enabled: true
  name: admin
  # A Secret of your own with the key `password`. Without one, the chart generates NAME-admin once.
  existingSecret: ""

tls:
  # A Secret with tls.crt and tls.key, and with ca.crt if the CA is private, as cert-manager writes it. Clients then use
  # the ports 8883 and 8443, and the plain ports are closed. A renewal needs no restart.
  # The certificate also needs the names NAME.NAMESPACE.svc, at which pods join, and *.NAME-nodes.NAMESPACE.svc for edges.
  existingSecret: ""
  # A Secret with ca.crt. Every client certificate of that CA logs in, so never name a CA that also serves others.
  clientCaSecret: ""

# The Service NAME, through which clients reach the members that are ready.
service:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  # Without TLS, the last two would send passwords unencrypted out of Kubernetes. Allow it if a load balancer ends TLS.
  allowUnencrypted: false
  annotations: {}
  # Local keeps the clients' addresses, for the logs and for the limit on wrong passwords.
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # Fixed ports of the machines, such as {mqtt: 31883, http: 30080}. With TLS they serve its ports.
  nodePorts: {}

# A member sizes its heap by the limit of memory. A limit of CPU would delay heartbeats, and so cause elections.
resources:
  requests: { cpu: "1", memory: 1Gi }
  limits: { memory: 2Gi }

# `required` gives each member a machine of its own. `preferred` lets them share one, as in minikube or kind.
antiAffinity: required
nodeSelector: {}
tolerations: []
# Such as one that spreads the members over topology.kubernetes.io/zone.
topologySpreadConstraints: []

# Edges serve clients and store nothing. Add them for more than 20,000 clients, who then use the Service NAME-edges.
edges:
  enabled: false
  # Enough for all clients while one is missing. An edge takes 20,000. With autoscaling, this is the minimum.
  replicas: 3
  # By the use of CPU, which needs the metrics server and does not see idle clients.
  autoscaling:
    enabled: false
    maxReplicas: 12
    targetCPUUtilizationPercentage: 60
  # As `service` above.
  service:
    type: ClusterIP
    allowUnencrypted: false
  # An edge holds the same state as a member, so give it as much memory.
  resources:
    requests: { cpu: "1", memory: 1Gi }
    limits: { memory: 2Gi }
  nodeSelector: {}
  tolerations: []

# The rest applies to members and edges alike.

# Replaces NAME, which is the release's name, with -jangada added unless it contains that. Another name means other volumes.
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
# In the form of a pod's spec, such as for the file of the setting login-secret-file.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
