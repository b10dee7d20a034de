# Traefik 3 in front of three nodes: where it listens. The nodes are in traefik-nodes.yaml.
entryPoints:
  http:
    address: 127.0.0.1:8000
    # For the world, in place of the line above. With HTTP/2 a browser can have any number of streams.
    # address: :443
    # http: { tls: {} }
    transport:
      respondingTimeouts:
        # A large batch over a slow line takes longer than the usual minute.
        readTimeout: 0
  mqtt:
    # For the world: `:1883`.
    address: 127.0.0.1:1886

# Responds in place of nodes that are gone.
ping:
  manualRouting: true

global:
  checkNewVersion: false

providers:
  file:
    filename: docs/recipes/traefik-nodes.yaml
