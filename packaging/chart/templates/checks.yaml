{{- /* Misconfigurations that the schema cannot see. */ -}}
{{- $name := include "jangada.name" . -}}
{{- $members := int .Values.members -}}

{{- if and .Values.tls.clientCaSecret (not .Values.tls.existingSecret) -}}
{{- fail "tls.clientCaSecret needs a certificate for the nodes: set tls.existingSecret" -}}
{{- end -}}

{{- if and .Values.edges.enabled .Values.edges.autoscaling.enabled (gt (int .Values.edges.replicas) (int .Values.edges.autoscaling.maxReplicas)) -}}
{{- fail "edges.replicas is the autoscaler's minimum: raise edges.autoscaling.maxReplicas to at least that" -}}
{{- end -}}

{{- $podsById := dict -}}
{{- range $ordinal := until $members -}}
{{- $pod := printf "pod-%d" $ordinal -}}
{{- $id := get $.Values.joinAs $pod | default (add1 $ordinal) | int64 | toString -}}
{{- if hasKey $podsById $id -}}
{{- fail (printf "joinAs: %s and %s would both be node %s; choose an id that the cluster has never used" (get $podsById $id) $pod $id) -}}
{{- end -}}
{{- $_ := set $podsById $id $pod -}}
{{- end -}}

{{- /* Helm would adopt a StatefulSet that is being deleted, and the release would then have no members. */ -}}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if dig "metadata" "deletionTimestamp" "" $statefulSet -}}
{{- fail (printf "the StatefulSet %s is still being deleted. Try again after: kubectl wait --namespace %s --for=delete statefulset/%s" $name .Release.Namespace $name) -}}
{{- end -}}

{{- /* The claims tell how many members there are, also after an uninstall. A tool that only renders sees none. */ -}}
{{- $running := dig "spec" "replicas" 0 $statefulSet | int -}}
{{- $existing := 0 -}}
{{- range $ordinal := until 5 -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $ordinal) -}}
{{- if and $claim (not $claim.metadata.deletionTimestamp) -}}
{{- $existing = max $running (add1 $ordinal) -}}
{{- /* While the pod exists, the upgrade check can ask the cluster whether its node was removed. */ -}}
{{- if and (ge $ordinal $members) (not (and (lt $ordinal $running) (dig "upgradeCheck" true $.Values.AsMap))) -}}
{{- fail (printf "members is %d, but the claim %s exists, so the others may need that member for a majority. Keep the former number, or follow \"Changing the number of members\" in docs/operations/kubernetes.md" $members $claim.metadata.name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $ordinal := until $members -}}
{{- if and $existing (ge $ordinal $existing) (not (hasKey $.Values.joinAs (printf "pod-%d" $ordinal))) -}}
{{- fail (printf "the cluster exists, and pod %d has no volume yet, so it has to join: set joinAs.pod-%d to a node id that the cluster has never used" $ordinal $ordinal) -}}
{{- end -}}
{{- end -}}
