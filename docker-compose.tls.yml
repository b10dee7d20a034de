# TLS and logins for the cluster; needs Compose 2.24.4 or newer. docs/security/tls.md has the steps.
#
#     docker compose -f docker-compose.cluster.yml -f docker-compose.tls.yml up
#
# MQTT is on 127.0.0.1:8883 and HTTPS on 127.0.0.1:8443. The cluster starts closed.
x-tls: &tls
  depends_on:
    certs:
      condition: service_completed_successfully
  environment:
    JANGADA_ALLOW_ANONYMOUS: "false"
    JANGADA_TLS_CERT: /run/jangada/server.pem
    JANGADA_TLS_KEY: /run/jangada/server.key
    JANGADA_TLS_CLIENT_CA: /run/jangada/ca.pem
    JANGADA_PROXY_PROTOCOL_FROM: ${SUBNET:-172.29.83}.2

services:
  # Makes the CA at its first run and renews the nodes' certificate at each later one. The nodes never see the CA's key.
  certs:
    image: ${BROKER_IMAGE:-jangada}
    # The service `secret` builds it.
    pull_policy: never
    depends_on:
      secret:
        condition: service_completed_successfully
    environment:
      NAMES: ${TLS_NAMES:-localhost,127.0.0.1},node1,node2,node3
    working_dir: /data
    entrypoint: []
    command:
      - sh
      - -ec
      - |
        if [ -e certs/ca.pem ]; then step=renew; else step=init; fi
        jangada certs $$step --names "$$NAMES"
        cp certs/ca.pem certs/server.key certs/server.pem /run/jangada/
    volumes: ["ca:/data", "secret:/run/jangada"]
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    healthcheck:
      disable: true
    restart: "no"

  node1: *tls
  node2: *tls
  node3: *tls

  balancer:
    volumes: ["./docker/haproxy-tls.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    ports: !override
      - "${BIND_ADDRESS:-127.0.0.1}:${MQTTS_PORT:-8883}:8883"
      - "${BIND_ADDRESS:-127.0.0.1}:${HTTPS_PORT:-8443}:8443"
    networks:
      default:
        # A fixed address, because the nodes believe its PROXY headers.
        ipv4_address: ${SUBNET:-172.29.83}.2

networks:
  default:
    ipam:
      config:
        - subnet: ${SUBNET:-172.29.83}.0/24
          ip_range: ${SUBNET:-172.29.83}.128/25

volumes:
  ca: {}
