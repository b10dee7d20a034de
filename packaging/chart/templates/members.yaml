{{- $name := include "jangada.name" . -}}
{{- $selector := include "jangada.selector" (list . "member") -}}
{{- $http := (include "jangada.ports" . | fromYaml).http -}}
{{- $founders := list -}}
{{- range until (int .Values.members) -}}
{{- $founders = append $founders (printf "%d=%s-%d.%s-nodes:7000" (add1 .) $name . $name) -}}
{{- end -}}
{{ include "jangada.serviceAndBudget" (list . "member" "" .Values.service) }}
---
apiVersion: v1
kind: Service
metadata: {{- include "jangada.metadata" (list . "member" "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  # Members have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: peer, port: 7000 }
    - { name: {{ $http.name }}, port: {{ $http.port }} }
---
# Not in the pods' template, whose change would restart a sound member while another one is down.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "jangada.metadata" (list . "member" "-pods") | nindent 2 }}
{{- $data := ternary (dict "maintenance" "true") dict .Values.maintenance }}
{{- range $pod, $id := .Values.joinAs }}
{{- if $id }}{{ $_ := set $data $pod (int64 $id | toString) }}{{ end }}
{{- end }}
data: {{ toJson $data }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "jangada.metadata" (list . "member" "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.members }}
  # All at once: a new cluster begins when its members have met. Updates still go one by one, and wait for each to be ready.
  podManagementPolicy: Parallel
  # In an update, the clients of one member have time to connect again before the next one stops.
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "jangada.podMetadata" (list . "member") | nindent 6 }}
    spec:
      {{- include "jangada.pod" (list . .Values) | nindent 6 }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $selector)) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ toJson $apart }} }]
          {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - {{ include "jangada.container" (list . .Values) | indent 10 | trim }}
            - { name: peer, containerPort: 7000 }
          command:
            - sh
            - -c
            - | {{- .Files.Get "scripts/start.sh" | trim | nindent 14 }}
          # It never gives up, because catching up, and maintenance, take as long as they take.
          startupProbe:
            {{- if .Values.admin.enabled }}
            # A hook would not do: a pod's name does not resolve until postStart has ended, and a Job cannot read the volume.
            exec:
              command:
                - sh
                - -c
                - | {{- .Files.Get "scripts/add-admin.sh" | trim | nindent 18 }}
            timeoutSeconds: 30
            {{- else }}
            {{- include "jangada.httpGet" (list . "/healthz") | nindent 12 }}
            {{- end }}
            periodSeconds: 5
            failureThreshold: 1000000
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: NODES_SERVICE, value: {{ $name }}-nodes }
            - { name: JOIN_URL, value: {{ include "jangada.url" (list . $name) | quote }} }
            {{- if gt (len $founders) 1 }}
            - { name: FOUNDERS, value: {{ join "," $founders | quote }} }
            {{- end }}
            {{- if .Values.admin.enabled }}
            - { name: ADMIN_NAME, value: {{ include "jangada.text" .Values.admin.name }} }
            {{- end }}
            - { name: JANGADA_PEER_HOST, value: 0.0.0.0 }
            {{- include "jangada.env" (list . .Values.settings) | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: pods, mountPath: /run/pods, readOnly: true }
            {{- if .Values.admin.enabled }}
            - { name: admin, mountPath: /run/admin, readOnly: true }
            {{- end }}
            {{- include "jangada.volumeMounts" . | nindent 12 }}
      volumes:
        - name: pods
          configMap: { name: {{ $name }}-pods }
        {{- if .Values.admin.enabled }}
        # Optional, so that the Secret may be deleted once the administrator exists.
        - name: admin
          secret: { secretName: {{ include "jangada.adminSecret" . | quote }}, defaultMode: 288, optional: true }
        {{- end }}
        {{- include "jangada.volumes" . | nindent 8 }}
  # No labels: Kubernetes refuses any change here, such as that of a version.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ quote .Values.persistence.size }} } }
