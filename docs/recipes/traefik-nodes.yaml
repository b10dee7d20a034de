# Three nodes behind Traefik 3.4 or newer: publishing, event streams, MQTT over WebSocket, and MQTT; at / and, for a site that has more to
# show, at /jangada/. With one node, take out the lines of the other two.
http:
  routers:
    everything:
      entryPoints: [http]
      rule: PathPrefix(`/`)
      middlewares: [prefix, another]
      service: ready-or-running
    streams:
      entryPoints: [http]
      rule: Header(`Accept`, `text/event-stream`)
      middlewares: [later, prefix, another]
      service: nodes

  middlewares:
    prefix:
      stripPrefix: { prefixes: [/jangada] }
    # A request goes to another node where the first one took no connection. One that was sent may have been taken, and is not sent again.
    another:
      retry: { attempts: 3 }
    # An EventSource gives up for good on any status but 200, and comes back after a response that just ends. Traefik always responds, so it must use 200.
    later:
      chain: { middlewares: [event-stream, ok] }
    ok:
      errors: { status: [502-504], statusRewrites: { 502-504: 200 }, service: ping@internal, query: /ping }
    event-stream:
      headers:
        customResponseHeaders: { Content-Type: text/event-stream }
        # For the world: origins of other sites whose pages follow topics, as in `--cors-origins`. Otherwise those pages give up all the same.
        # accessControlAllowOriginList: [https://pages.example]

  services:
    ready-or-running:
      failover: { service: nodes, fallback: running-nodes }
    nodes:
      loadBalancer:
        healthCheck: { path: /readyz, interval: 1s, timeout: 1s }
        servers:
          - url: http://127.0.0.1:8080
          - url: http://127.0.0.1:8081
          - url: http://127.0.0.1:8082
    # Without a quorum, a node that has finished starting still serves the dashboard, logins, /overview, /metrics and local reads.
    running-nodes:
      loadBalancer:
        healthCheck: { path: /, method: HEAD, interval: 1s, timeout: 1s }
        servers:
          - url: http://127.0.0.1:8080
          - url: http://127.0.0.1:8081
          - url: http://127.0.0.1:8082

tcp:
  routers:
    mqtt:
      entryPoints: [mqtt]
      rule: HostSNI(`*`)
      service: nodes
  services:
    nodes:
      loadBalancer:
        healthCheck: { interval: 1s, timeout: 1s }
        servers:
          - address: 127.0.0.1:1883
          - address: 127.0.0.1:1884
          - address: 127.0.0.1:1885

# For the world: a certificate of your own.
# tls:
#   certificates:
#     - { certFile: /etc/jangada/fullchain.pem, keyFile: /etc/jangada/key.pem }
