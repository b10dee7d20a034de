# Three nodes and a load balancer in front, on this machine:
#
#     docker compose -f docker-compose.cluster.yml up
#     docker compose -f docker-compose.cluster.yml --profile monitoring up      with Prometheus (9090) and Grafana (3000)
#
# MQTT is on 127.0.0.1:1883 and HTTP on 127.0.0.1:8080; the balancer picks a node that is ready. The cluster is open until it has a
# user, unless BIND_ADDRESS publishes the ports to a network: it then refuses every client until then. What the images
# are built on and fetched as, and the ports, are variables too; docker/README.md says what to change for real machines.
x-node: &node
  image: ${BROKER_IMAGE:-jangada}
  # The service `secret` builds it. Several builds of one tag at once can fail with "already exists".
  pull_policy: never
  depends_on:
    secret:
      condition: service_completed_successfully
  environment: &settings
    JANGADA_INITIAL_CLUSTER: 1=node1:7000,2=node2:7000,3=node3:7000
    # A node whose volume is lost rejoins the cluster by itself.
    JANGADA_AUTO_REPLACE: "true"
    JANGADA_PEER_HOST: 0.0.0.0
    JANGADA_PEER_PORT: "7000"
    JANGADA_CLUSTER_SECRET_FILE: /run/jangada/cluster-secret
    JANGADA_PUBLISHED_HOST: "${BIND_ADDRESS:-127.0.0.1}"
  restart: unless-stopped
  # A node hands over and stops within 10 s by itself.
  stop_grace_period: 15s
  # A file is a connection. An engine that does not run as root cannot raise its own limit: NOFILE=4096 then.
  ulimits:
    nofile:
      soft: ${NOFILE:-65536}
      hard: ${NOFILE:-65536}
  # It needs its data directory and sockets, and nothing else.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  # Builds the image. Draws the secret that the nodes prove to each other, once; later starts find it in its volume.
  secret:
    image: ${BROKER_IMAGE:-jangada}
    build:
      context: .
      args:
        BASE_IMAGE: ${BASE_IMAGE:-node:26-bookworm-slim}
    entrypoint: ["node", "--eval"]
    command:
      - |
        const file = "/data/cluster-secret";
        if (!fs.existsSync(file)) {
          fs.writeFileSync(file + ".new", crypto.randomBytes(32).toString("hex") + "\n", { mode: 0o600, flush: true });
          fs.renameSync(file + ".new", file);
        }
    volumes: ["secret:/data"]
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    healthcheck:
      disable: true
    restart: "no"

  node1:
    <<: *node
    environment:
      <<: *settings
      JANGADA_NODE_ID: "1"
    volumes: ["data1:/data", "secret:/run/jangada:ro"]

  node2:
    <<: *node
    environment:
      <<: *settings
      JANGADA_NODE_ID: "2"
    volumes: ["data2:/data", "secret:/run/jangada:ro"]

  node3:
    <<: *node
    environment:
      <<: *settings
      JANGADA_NODE_ID: "3"
    volumes: ["data3:/data", "secret:/run/jangada:ro"]

  balancer:
    image: ${LB_IMAGE:-haproxy:3.5-trixie}
    entrypoint: ["haproxy"]
    command: ["-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]
    volumes: ["./docker/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    environment:
      BIND_ADDRESS: "${BIND_ADDRESS:-127.0.0.1}"
    depends_on: [node1, node2, node3]
    ports:
      - "${BIND_ADDRESS:-127.0.0.1}:${MQTT_PORT:-1883}:1883"
      - "${BIND_ADDRESS:-127.0.0.1}:${HTTP_PORT:-8080}:8080"
    restart: unless-stopped
    # The image asks for a soft stop, which waits for connections that never end.
    stop_signal: SIGTERM
    ulimits:
      nofile:
        soft: ${NOFILE:-65536}
        hard: ${NOFILE:-65536}
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  prometheus:
    profiles: [monitoring]
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.17.0}
    volumes:
      - "./docker/prometheus.yml:/etc/prometheus/prometheus.yml:ro"
      - "./docker/alerts.yml:/etc/prometheus/alerts.yml:ro"
      - "prometheus:/prometheus"
    # Prometheus and Grafana need no login, so they stay on loopback.
    ports:
      - "127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"
    restart: unless-stopped

  grafana:
    profiles: [monitoring]
    image: ${GRAFANA_IMAGE:-grafana/grafana:13.4.1}
    environment:
      # Visitors may only look. Logins are off, because the first administrator would have the password "admin".
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/jangada/jangada.json
    volumes:
      - "./docker/grafana/provisioning:/etc/grafana/provisioning:ro"
      - "./docker/grafana/dashboards:/var/lib/jangada:ro"
      - "grafana:/var/lib/grafana"
    depends_on: [prometheus]
    ports:
      - "127.0.0.1:${GRAFANA_PORT:-3000}:3000"
    restart: unless-stopped

volumes:
  secret: {}
  data1: {}
  data2: {}
  data3: {}
  prometheus: {}
  grafana: {}
