# One Jangada node. Built on any image with Node 26.1 or newer, npm and glibc (--build-arg BASE_IMAGE=...).
#
#     docker build -t jangada .
#     docker run -p 127.0.0.1:1883:1883 -p 127.0.0.1:8080:8080 -v jangada:/data jangada serve --allow-anonymous
#
# Without --allow-anonymous clients must log in. Add the first user with: docker exec CONTAINER jangada user add admin
ARG BASE_IMAGE=node:26-bookworm-slim

FROM ${BASE_IMAGE} AS build
WORKDIR /app
# The dependencies come first, so that a change of the sources does not install them again.
COPY package.json package-lock.json .npmrc ./
COPY stubs ./stubs
RUN npm ci --ignore-scripts
COPY tsconfig.json LICENSE ./
COPY build ./build
COPY cluster ./cluster
COPY common ./common
COPY src ./src
COPY clients ./clients
RUN node build/image-stage.ts

# This stage runs no command, so that a release can build it for another architecture (build/release/image.ts).
FROM ${BASE_IMAGE}
# A numeric user needs no entry in /etc/passwd, and lets Kubernetes see that it is not root.
ARG UID=1000
ENV NODE_ENV=production \
    PATH=/app/bin:${PATH} \
    JANGADA_DATA_DIR=/data \
    JANGADA_HOST=0.0.0.0
WORKDIR /app
COPY --from=build /app/image ./
COPY --from=build --chown=${UID}:${UID} /app/volume /
USER ${UID}:${UID}
VOLUME /data
# MQTT, HTTP, peers.
EXPOSE 1883 8080 7000
# SIGTERM hands over leadership, flushes and exits within 10 s; node as process 1 gets it, since it handles it itself.
STOPSIGNAL SIGTERM
# On a busy machine the start of Node alone takes seconds. `fetch` would double the work of each check.
# The default agent would use the proxy of NODE_USE_ENV_PROXY.
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s --retries=3 \
  CMD ["node", "--eval", "http.get(`http://127.0.0.1:${process.env.JANGADA_HTTP_PORT || 8080}/readyz`, { agent: new http.Agent() }, (answer) => process.exit(answer.statusCode === 200 ? 0 : 1)).on(`error`, () => process.exit(1))"]
ENTRYPOINT ["node", "/app/dist/jangada.js"]
CMD ["serve"]
