# Three nodes in Kubernetes. The image is that of the Dockerfile; the secret is made once:
#
#     kubectl create secret generic jangada-cluster --from-literal=secret=$(openssl rand -hex 32)
#
# Clients in the cluster find MQTT at jangada:1883 and HTTP at jangada:8080. kubernetes-tls.yaml turns TLS on. Clients must
# log in, so add the first user with: kubectl exec jangada-0 -- jangada user add admin
apiVersion: v1
kind: Service
metadata:
  name: jangada-nodes
  labels: { app: jangada }
spec:
  clusterIP: None
  # Nodes have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: jangada }
  ports:
    - { name: peer, port: 7000 }
---
apiVersion: v1
kind: Service
metadata:
  name: jangada
  labels: { app: jangada }
spec:
  selector: { app: jangada }
  ports:
    - { name: mqtt, port: 1883 }
    - { name: http, port: 8080 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: jangada
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: jangada }
---
# Which node a pod is that has lost its disk, as `jangada-1: "4"`. Applying this file again leaves what is there.
apiVersion: v1
kind: ConfigMap
metadata:
  name: jangada-numbers
  labels: { app: jangada }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: jangada
spec:
  serviceName: jangada-nodes
  replicas: 3
  # All at once: a new cluster begins when its nodes have met. Updates still go one by one, and wait for each to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: jangada }
  template:
    metadata:
      labels: { app: jangada }
      # Prometheus needs credentials: see docker/prometheus.yml.
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "8080" }
    spec:
      # A node hands over and stops within 10 s.
      terminationGracePeriodSeconds: 20
      securityContext: { runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector: { matchLabels: { app: jangada } }
              topologyKey: kubernetes.io/hostname
      containers:
        - name: jangada
          image: jangada:2.0.0
          # jangada-0 is node 1. Its number stays with its disk: a pod that got another disk joins as the node that `jangada-numbers` says.
          # The command replaces the image's entry point, so it repeats that one's options for Node.
          command:
            - sh
            - -c
            - |
              id=$((${HOSTNAME##*-} + 1))
              if [ -e /run/numbers/$HOSTNAME ]; then
                unset JANGADA_INITIAL_CLUSTER; id=$(cat /run/numbers/$HOSTNAME)
                set -- --join ${JOIN_URL:-http://jangada:8080} --peer-port 7000 --peer-advertise $HOSTNAME.jangada-nodes:7000
              fi
              exec node /app/dist/jangada.js serve --node-id $id "$@"
          env:
            - name: JANGADA_INITIAL_CLUSTER
              value: 1=jangada-0.jangada-nodes:7000,2=jangada-1.jangada-nodes:7000,3=jangada-2.jangada-nodes:7000
            - { name: JANGADA_PEER_HOST, value: 0.0.0.0 }
            - { name: JANGADA_CLUSTER_SECRET_FILE, value: /run/jangada/secret }
          ports:
            - { name: mqtt, containerPort: 1883 }
            - { name: http, containerPort: 8080 }
            - { name: peer, containerPort: 7000 }
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
          # Alive from its first second, ready when it has caught up with a majority, however long that takes.
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: { cpu: "1", memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secret, mountPath: /run/jangada, readOnly: true }
            - { name: numbers, mountPath: /run/numbers, readOnly: true }
      volumes:
        - name: secret
          secret: { secretName: jangada-cluster, defaultMode: 0440 }
        - name: numbers
          configMap: { name: jangada-numbers }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
