# One node with its data in a volume: `docker compose up`. The dashboard is at http://127.0.0.1:8080/.
# The ports are published on loopback, and the node is open until it has a user. With another BIND_ADDRESS, it is closed from
# the start. Add the first user with: docker compose exec jangada jangada user add admin
# docker/README.md lists the variables.
services:
  jangada:
    image: ${BROKER_IMAGE:-jangada}
    build:
      context: .
      args:
        BASE_IMAGE: ${BASE_IMAGE:-node:26-bookworm-slim}
    # The image is on no registry.
    pull_policy: build
    environment:
      JANGADA_PUBLISHED_HOST: "${BIND_ADDRESS:-127.0.0.1}"
    ports:
      - "${BIND_ADDRESS:-127.0.0.1}:${MQTT_PORT:-1883}:1883"
      - "${BIND_ADDRESS:-127.0.0.1}:${HTTP_PORT:-8080}:8080"
    volumes: ["data:/data"]
    restart: unless-stopped
    # A node stops within 10 s by itself.
    stop_grace_period: 15s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  data: {}
