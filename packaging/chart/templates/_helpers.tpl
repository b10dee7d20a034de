{{/*
`helm upgrade --reuse-values` keeps the defaults of the chart that was first installed, through any number of upgrades.
So the templates must work without any of the values that were added after 1.0.0.
*/}}

{{/* A StatefulSet's name may have 52 characters, because its pods get a label with that name and a hash. */}}
{{- define "jangada.name" -}}
{{- $name := ternary .Release.Name (printf "%s-jangada" .Release.Name) (contains "jangada" .Release.Name) -}}
{{- default $name .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* Takes the root and a component. Kubernetes refuses a change of a selector, so it has no version. */}}
{{- define "jangada.selector" -}}
app.kubernetes.io/name: jangada
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* Takes the root, a component and what follows the release's name in the object's. */}}
{{- define "jangada.metadata" -}}
{{- $ := first . -}}
name: {{ include "jangada.name" $ }}{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "jangada.selector" (initial .) | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" }}
{{- end -}}

{{- define "jangada.clusterSecret" -}}
{{ default (printf "%s-cluster" (include "jangada.name" .)) .Values.clusterSecret.existingSecret }}
{{- end -}}

{{/* The users that the chart creates, by their role. */}}
{{- define "jangada.users" -}}
{{- $users := dict
  "admin" (dict "name" .Values.admin.name "groups" (list "@admins"))
  "backup" (dict "name" "helm-backup" "groups" (list "@admins"))
  "metrics" (dict "name" "helm-metrics" "groups" list "reads" "$SYS/metrics") -}}
{{- range $role, $values := dict "admin" .Values.admin "backup" .Values.backup "metrics" .Values.podMonitor }}
{{- if ($values).enabled }}
{{- $secret := default (printf "%s-%s" (include "jangada.name" $) $role) $values.existingSecret }}
{{ $role }}: {{ merge (dict "secret" $secret "isGenerated" (not $values.existingSecret)) (get $users $role) | toJson }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "jangada.image" -}}
{{- $repository := required "set image.repository: build the image from Jangada's Dockerfile, and push it to your registry" .Values.image.repository -}}
{{ $repository }}:{{ default .Chart.AppVersion .Values.image.tag }}
{{- end -}}

{{/* The command that runs a JavaScript file of the chart. Takes the root and the file's name. */}}
{{- define "jangada.script" -}}
- node
- --input-type=module
- --eval
- | {{- (first .).Files.Get (print "scripts/" (last .)) | trim | nindent 2 }}
{{- end -}}

{{/* With TLS the plain ports are on loopback, out of the reach of Services and probes. */}}
{{- define "jangada.ports" -}}
{{- if .Values.tls.existingSecret -}}
mqtt: { name: mqtts, port: 8883 }
http: { name: https, port: 8443 }
{{- if get .Values.settings "allow-plain-mqtt" }}
plainMqtt: { name: mqtt, port: 1883 }
{{- end -}}
{{- else -}}
mqtt: { name: mqtt, port: 1883 }
http: { name: http, port: 8080 }
{{- end -}}
{{- end -}}

{{/* Takes the root and a name in its namespace. Without the cluster's domain, which differs between clusters. */}}
{{- define "jangada.url" -}}
{{- $http := (include "jangada.ports" (first .) | fromYaml).http -}}
{{ $http.name }}://{{ last . }}.{{ (first .).Release.Namespace }}.svc:{{ $http.port }}
{{- end -}}

{{/* A variable's value. Kubernetes would expand $(NAME) in it, and Helm would print a million as 1e+06. */}}
{{- define "jangada.text" -}}
{{- if kindIs "slice" . }}{{ include "jangada.text" (join "," .) }}
{{- else if kindIs "string" . }}{{ replace "$" "$$" . | quote }}
{{- else }}{{ toJson . | quote }}
{{- end -}}
{{- end -}}

{{/* Takes the root and a path. */}}
{{- define "jangada.httpGet" -}}
{{- $http := (include "jangada.ports" (first .) | fromYaml).http -}}
httpGet: { path: {{ last . }}, port: {{ $http.name }}, scheme: {{ upper $http.name }} }
timeoutSeconds: 5
{{- end -}}

{{/* Takes the root and a component. */}}
{{- define "jangada.podMetadata" -}}
{{- $ := first . -}}
labels: {{- merge (include "jangada.selector" . | fromYaml) $.Values.podLabels | toYaml | nindent 2 }}
{{- with $.Values.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* What all pods share. Takes the root, and the values of the members or of the edges. */}}
{{- define "jangada.pod" -}}
{{- $ := first . -}}
# The pause of preStop, and up to 10 s in which a node hands over and stops.
terminationGracePeriodSeconds: 20
automountServiceAccountToken: false
# Their variables would begin with JANGADA_, like the settings.
enableServiceLinks: false
securityContext: {{- toYaml $.Values.podSecurityContext | nindent 2 }}
{{- range $key, $value := merge (pick (last .) "nodeSelector" "tolerations") (pick $.Values "imagePullSecrets" "priorityClassName" "serviceAccountName") }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* What all containers share. */}}
{{- define "jangada.anyContainer" -}}
name: jangada
image: {{ include "jangada.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
{{- end -}}

{{/* A container that runs no node. */}}
{{- define "jangada.toolContainer" -}}
{{ include "jangada.anyContainer" . }}
resources: {{ default dict .Values.jobResources | toJson }}
{{- end -}}

{{/* What the containers of members and edges share. Takes the root, and the values of either. */}}
{{- define "jangada.container" -}}
{{- $ := first . -}}
{{ include "jangada.anyContainer" $ }}
resources: {{- toYaml (last .).resources | nindent 2 }}
readinessProbe:
  {{- include "jangada.httpGet" (list $ "/readyz") | nindent 2 }}
  periodSeconds: 2
# Alive without a majority too, because a restart would bring none back.
livenessProbe:
  {{- include "jangada.httpGet" (list $ "/healthz") | nindent 2 }}
  periodSeconds: 10
  failureThreshold: 6
# The Service must stop sending clients here before the node sends its clients away.
lifecycle:
  preStop:
    exec: { command: [sleep, "5"] }
ports:
  {{- range include "jangada.ports" $ | fromYaml }}
  - { name: {{ .name }}, containerPort: {{ .port }} }
  {{- end }}
{{- end -}}

{{/* The names that joining pods, edges and backups dial. It lists five pods, so that growing restarts none. */}}
{{- define "jangada.internalHosts" -}}
{{- $name := include "jangada.name" . -}}
{{ $name }}.{{ .Release.Namespace }}.svc,{{ $name }}-edges.{{ .Release.Namespace }}.svc
{{- range until 5 }},{{ $name }}-{{ . }}.{{ $name }}-nodes.{{ $.Release.Namespace }}.svc{{ end }}
{{- end -}}

{{/* Takes the root and the settings. They are variables, not a file, so that a wrong one reaches only the first pod of an update. */}}
{{- define "jangada.env" -}}
{{- $ := first . -}}
- name: POD_IPS
  valueFrom: { fieldRef: { fieldPath: status.podIPs } }
- { name: JANGADA_CLUSTER_SECRET_FILE, value: /run/jangada/secret }
{{- if $.Values.clusterSecret.additionalSecret }}
- { name: JANGADA_ADDITIONAL_CLUSTER_SECRET_FILE, value: /run/additional/secret }
{{- end }}
{{- if $.Values.tls.existingSecret }}
- { name: JANGADA_TLS_CERT, value: /run/tls/tls.crt }
- { name: JANGADA_TLS_KEY, value: /run/tls/tls.key }
- { name: NODE_EXTRA_CA_CERTS, value: /run/tls/ca.crt }
{{- end }}
{{- if $.Values.tls.clientCaSecret }}
- { name: JANGADA_TLS_CLIENT_CA, value: /run/client-ca/ca.crt }
{{- end }}
{{- range $name, $value := last . }}
{{- if and (eq $name "http-hosts") $value (ne (join "," $value) "*") }}
{{- $value = printf "%s,%s" (join "," $value) (include "jangada.internalHosts" $) }}
{{- end }}
- { name: JANGADA_{{ upper $name | replace "-" "_" }}, value: {{ include "jangada.text" $value }} }
{{- end }}
{{- with $.Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Without subPath, so that a renewed certificate reaches a running pod. */}}
{{- define "jangada.volumeMounts" -}}
- { name: secret, mountPath: /run/jangada, readOnly: true }
{{- if .Values.clusterSecret.additionalSecret }}
- { name: additional-secret, mountPath: /run/additional, readOnly: true }
{{- end }}
{{- if .Values.tls.existingSecret }}
- { name: tls, mountPath: /run/tls, readOnly: true }
{{- end }}
{{- if .Values.tls.clientCaSecret }}
- { name: client-ca, mountPath: /run/client-ca, readOnly: true }
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The mode 288 is 0440. With `items`, a Secret that lacks the key is reported by its name, and its other keys stay out of the pod. */}}
{{- define "jangada.volumes" -}}
- name: secret
  secret: { secretName: {{ include "jangada.clusterSecret" . | quote }}, defaultMode: 288, items: [{ key: secret, path: secret }] }
{{- with .Values.clusterSecret.additionalSecret }}
- name: additional-secret
  secret: { secretName: {{ quote . }}, defaultMode: 288, items: [{ key: secret, path: secret }] }
{{- end }}
{{- with .Values.tls.existingSecret }}
- name: tls
  secret: { secretName: {{ quote . }}, defaultMode: 288 }
{{- end }}
{{- with .Values.tls.clientCaSecret }}
- name: client-ca
  secret: { secretName: {{ quote . }}, defaultMode: 288, items: [{ key: ca.crt, path: ca.crt }] }
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The Service for clients and the budget for disruptions. Takes the root, a component, the end of their name, and the Service's values. */}}
{{- define "jangada.serviceAndBudget" -}}
{{- $ := first . -}}
{{- $service := last . -}}
{{- if and (ne $service.type "ClusterIP") (not $.Values.tls.existingSecret) (not $service.allowUnencrypted) -}}
{{- fail (printf "a Service of the type %s without TLS exposes passwords: set tls.existingSecret, or allowUnencrypted beside that type" $service.type) -}}
{{- end -}}
{{- if and (ne $service.type "ClusterIP") (get $.Values.settings "allow-plain-mqtt") (not $service.allowUnencrypted) -}}
{{- fail (printf "a Service of the type %s with allow-plain-mqtt exposes passwords: set allowUnencrypted beside that type" $service.type) -}}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "jangada.metadata" (initial .) | nindent 2 }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- range $key, $value := pick $service "externalTrafficPolicy" "loadBalancerClass" "loadBalancerSourceRanges" "ipFamilyPolicy" "ipFamilies" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  selector: {{- include "jangada.selector" (slice . 0 2) | nindent 4 }}
  ports:
    {{- range $key, $port := include "jangada.ports" $ | fromYaml }}
    - name: {{ $port.name }}
      port: {{ $port.port }}
      {{- with get (default dict $service.nodePorts) $key }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "jangada.metadata" (initial .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "jangada.selector" (slice . 0 2) | nindent 6 }}
{{- end -}}
