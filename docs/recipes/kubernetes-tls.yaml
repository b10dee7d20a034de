# The patch of kustomization.yaml. The secret jangada-tls holds tls.crt, tls.key and ca.crt.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: jangada
spec:
  template:
    metadata:
      annotations: { prometheus.io/scheme: https, prometheus.io/port: "8443" }
    spec:
      containers:
        - name: jangada
          env:
            - { name: JANGADA_ALLOW_ANONYMOUS, value: "false" }
            - { name: JANGADA_TLS_CERT, value: /run/tls/tls.crt }
            - { name: JANGADA_TLS_KEY, value: /run/tls/tls.key }
            # Every client certificate of this CA logs in. Remove the variable if the CA also serves others.
            - { name: JANGADA_TLS_CLIENT_CA, value: /run/tls/ca.crt }
            # For a pod that joins with a new disk.
            - { name: JOIN_URL, value: "https://jangada:8443" }
            - { name: NODE_EXTRA_CA_CERTS, value: /run/tls/ca.crt }
          ports:
            - { name: mqtts, containerPort: 8883 }
            - { name: https, containerPort: 8443 }
          # The plain port is on loopback now, out of the kubelet's reach.
          readinessProbe:
            httpGet: { port: https, scheme: HTTPS }
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { port: https, scheme: HTTPS }
            timeoutSeconds: 5
          volumeMounts:
            # Without subPath, so that a renewed secret reaches the running pod.
            - { name: tls, mountPath: /run/tls, readOnly: true }
      volumes:
        - name: tls
          secret: { secretName: jangada-tls, defaultMode: 0440 }
