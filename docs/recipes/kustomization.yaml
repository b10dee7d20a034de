# The cluster with TLS and authentication: kubectl apply -k docs/recipes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [kubernetes.yaml]
patches:
  - path: kubernetes-tls.yaml
  - target: { kind: Service, name: jangada }
    patch: |
      - op: replace
        path: /spec/ports
        value: [{ name: mqtts, port: 8883 }, { name: https, port: 8443 }]
