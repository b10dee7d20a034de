# Edges that scale by themselves, in front of the three members of kubernetes.yaml. Apply that file first.
#
# Clients in the cluster find MQTT at jangada-edges:1883 and HTTP at jangada-edges:8080.
# For TLS, copy the settings of kubernetes-tls.yaml, and write https:// and port 8443 in JANGADA_EDGE_OF.
apiVersion: v1
kind: Service
metadata:
  name: jangada-edges
  labels: { app: jangada-edge }
spec:
  # For clients outside the cluster, add `type: LoadBalancer`, after you have added a user and TLS.
  selector: { app: jangada-edge }
  ports:
    - { name: mqtt, port: 1883 }
    - { name: http, port: 8080 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: jangada-edges
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: jangada-edge }
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: jangada-edges
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: jangada-edges }
  # Silent clients use no CPU time, so this number must hold all your clients even while one edge is missing.
  # An edge takes 20,000 (JANGADA_MAX_CONNECTIONS), so three edges are enough for 40,000.
  minReplicas: 3
  # Every edge applies every message, and further edges do not lessen that part of the load.
  maxReplicas: 12
  # Memory is no measure of load, because every edge holds all topics and sessions.
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: { type: Utilization, averageUtilization: 60 }
  behavior:
    # A new edge loads the state from a member, and gets only new connections, so it takes a while to help.
    scaleUp:
      stabilizationWindowSeconds: 60
      policies: [{ type: Pods, value: 2, periodSeconds: 60 }]
    # All clients of a removed edge have to connect again.
    scaleDown:
      stabilizationWindowSeconds: 1800
      policies: [{ type: Pods, value: 1, periodSeconds: 600 }]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: jangada-edges
spec:
  # There is no `replicas`, because applying this file again would then undo the autoscaler's choice.
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  # In an update, the clients of one edge have time to connect again before the next edge stops.
  minReadySeconds: 20
  selector:
    matchLabels: { app: jangada-edge }
  template:
    metadata:
      # Not the members' label, which would put the edges behind the members' Services and into their disruption budget.
      labels: { app: jangada-edge }
      # Prometheus needs credentials: see docker/prometheus.yml.
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "8080" }
    spec:
      # The pause of preStop, and up to 10 s in which an edge stops.
      terminationGracePeriodSeconds: 20
      securityContext: { runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: jangada-edge } }
      containers:
        - name: jangada
          image: jangada:2.0.0
          env:
            - name: JANGADA_EDGE_OF
              value: http://jangada-0.jangada-nodes:8080,http://jangada-1.jangada-nodes:8080,http://jangada-2.jangada-nodes:8080
            - { name: JANGADA_CLUSTER_SECRET_FILE, value: /run/jangada/secret }
          ports:
            - { name: mqtt, containerPort: 1883 }
            - { name: http, containerPort: 8080 }
          # Ready while a member feeds it.
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 3
          # Alive without a member too, because a restart would bring none back.
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 6
          # The Service must stop sending clients here before the edge sends its clients away.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          # An edge uses one core. It holds the same state as a member, so give it as much memory.
          resources:
            requests: { cpu: "1", memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: secret, mountPath: /run/jangada, readOnly: true }
      volumes:
        - name: secret
          secret: { secretName: jangada-cluster, defaultMode: 0440 }
