{{/* The issuer of cert-manager, as JSON; nothing if the chart's jobs issue the certificates. */}}
{{- define "strongroom.issuer" -}}
{{- if .Values.certificates.issuerRef }}{{ toJson .Values.certificates.issuerRef }}
{{- else if .Values.certificates.createIssuer }}{{ toJson (dict "kind" "Issuer" "name" (print (include "strongroom.name" .) "-issuer")) }}
{{- else if .Values.certificates.trustedCas }}{{ fail "certificates.trustedCas needs cert-manager: set createIssuer or issuerRef" }}
{{- end }}
{{- end }}

{{/* The source of ca.crt in a projected volume. */}}
{{- define "strongroom.trustedCas" -}}
{{- if .Values.certificates.trustedCas -}}
configMap: { name: {{ include "strongroom.name" . }}-trusted-cas }
{{- else -}}
secret: { name: {{ include "strongroom.name" . }}-front, items: [{ key: ca.crt, path: ca.crt }] }
{{- end }}
{{- end }}

{{/* Takes the root, a variable, and the Secret that the chart's CA has issued. */}}
{{- define "strongroom.clusterId" -}}
{{- $ = first . -}}
- name: {{ index . 1 }}
  {{- if include "strongroom.issuer" $ }}
  value: {{ required "cert-manager needs clusterId: choose a UUID" $.Values.clusterId | quote }}
  {{- else }}
  valueFrom: { secretKeyRef: { name: {{ include "strongroom.name" $ }}-{{ last . }}, key: cluster-id } }
  {{- end }}
{{- end }}

{{/* The unsealers of a node's configuration: {"all": […]} */}}
{{- define "strongroom.unsealers" -}}
{{- $all := .Values.unsealer.others -}}
{{- if and .Values.unsealer.generate .Values.unsealer.existingSecret }}{{ fail "set only one of unsealer.generate and unsealer.existingSecret" }}{{ end -}}
{{- if or .Values.unsealer.generate .Values.unsealer.existingSecret -}}
{{- $all = prepend $all (dict "name" "secret" "key_file" "/unsealer/key") -}}
{{- end -}}
{{- toJson (dict "all" $all) -}}
{{- end }}

{{/* What `strongroom chart` is told, as JSON. */}}
{{- define "strongroom.release" -}}
{{- $name := include "strongroom.name" . -}}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace -}}
{{- $pods := list }}{{ $ids := list }}{{ $unsealers := list -}}
{{- range $ordinal := until (int .Values.replicas) -}}
  {{- $id := get $.Values.nodeIds (toString $ordinal) | default (add1 $ordinal) | int -}}
  {{- if has $id $ids -}}
    {{- fail (printf "two pods would have the node id %d: set nodeIds.%d to one that is higher than all before" $id $ordinal) -}}
  {{- end -}}
  {{- $ids = append $ids $id -}}
  {{- $pods = append $pods (dict "id" $id "host" (printf "%s-%d.%s.svc" $name $ordinal $.Release.Namespace)) -}}
{{- end -}}
{{- range $ordinal, $_ := .Values.nodeIds -}}
  {{- if ge (int $ordinal) (int $.Values.replicas) }}{{ fail (printf "nodeIds.%s is for a pod that does not exist" $ordinal) }}{{ end -}}
{{- end -}}
{{- range (include "strongroom.unsealers" . | fromJson).all }}{{ $unsealers = append $unsealers .name }}{{ end -}}
{{- if and .Values.holders (gt (int .Values.threshold) (len .Values.holders)) }}{{ fail "threshold is higher than the number of holders" }}{{ end -}}
{{- if and .Values.tokenHolder (not (hasKey .Values.holders .Values.tokenHolder)) }}{{ fail "tokenHolder is none of the holders" }}{{ end -}}
{{- $furtherServices := list -}}
{{- range $part := list "console" "kmip" -}}
  {{- if (index $.Values $part).enabled -}}
    {{- $host := printf "%s-%s.%s.svc" $name $part $.Release.Namespace -}}
    {{- $furtherServices = concat $furtherServices (list $host (print $host "." ($.Values.clusterDomain | default "cluster.local"))) -}}
  {{- end -}}
{{- end -}}
{{- $release := (dict
  "name" $name "pods" $pods "clusterId" .Values.clusterId
  "hosts" (concat (list $name (printf "%s.%s" $name .Release.Namespace) $service (print $service "." (.Values.clusterDomain | default "cluster.local")) "localhost") $furtherServices .Values.certificates.hosts)
  "issuesCertificates" (empty (include "strongroom.issuer" .))
  "generatesUnsealer" .Values.unsealer.generate "unsealers" $unsealers
  "holders" .Values.holders "threshold" .Values.threshold
  "tokenHolder" (.Values.tokenHolder | default (keys .Values.holders | sortAlpha | first) | default "")
  "serviceAccounts" .Values.serviceAccounts) -}}
{{- with .Values.certificates.trustedCas -}}
  {{- if or (contains "PRIVATE KEY" .) (not (contains "BEGIN CERTIFICATE" .)) }}{{ fail "certificates.trustedCas must have certificates as PEM, and no private key" }}{{ end -}}
  {{- $_ := set $release "trustedCas" . -}}
{{- end -}}
{{- with .Values.restore -}}
  {{- if and .enabled .resume }}{{ fail "set restore.enabled before the restore, and restore.resume in its place afterwards" }}{{ end -}}
  {{- if or .enabled .resume }}{{ $_ := set $release "restore" . }}{{ end -}}
{{- end -}}
{{- toJson $release -}}
{{- end }}

{{/* The file for `strongroom apply`, as JSON. */}}
{{- define "strongroom.settings" -}}
{{- $cluster := dict -}}
{{- with .Values.backup -}}
  {{- if and (hasPrefix "/" .destination) (not .existingClaim) }}{{ fail "backups in a directory need backup.existingClaim" }}{{ end -}}
  {{- if and (hasPrefix "s3:" .destination) (not .credentialsSecret) }}{{ fail "backups in a bucket need backup.credentialsSecret" }}{{ end -}}
  {{- if and (not .destination) (or .store .existingClaim .continuous .keepLog) }}{{ fail "backup.destination is missing" }}{{ end -}}
  {{- if and .holdNewMaterial (hasKey . "continuous") (not .continuous) }}{{ fail "backup.holdNewMaterial needs backup.continuous" }}{{ end -}}
  {{- $backups := pick . "destination" "every" "keep" "store" "continuous" -}}
  {{- if hasKey . "holdNewMaterial" }}{{ $_ := set $backups "hold_new_material" .holdNewMaterial }}{{ end -}}
  {{- with .keepLog }}{{ $_ := set $backups "keep_log" . }}{{ end -}}
  {{- if .destination }}{{ $_ := set $cluster "backups" $backups }}{{ end -}}
{{- end -}}
{{- with .Values.audit -}}
  {{- if or .maxAge .maxSize -}}
    {{- $_ := set $cluster "audit_retention" (dict "max_age" (.maxAge | default nil) "max_size" (.maxSize | default nil)) -}}
  {{- end -}}
{{- end -}}
{{- range $key, $_ := $cluster -}}
  {{- if hasKey ($.Values.apply.cluster | default dict) $key }}{{ fail (printf "apply.cluster.%s is also set by backup or audit" $key) }}{{ end -}}
{{- end -}}
{{- $file := merge (deepCopy .Values.apply) (ternary (dict "cluster" $cluster) dict (not (empty $cluster))) -}}
{{- if not (or (dig "cluster" "backups" "" $file) (dig "cluster" "accepted_risks" "backups" "" $file)) -}}
  {{- fail "keys would be lost with the volumes: set backup.destination, or give your reason to run without backups as apply.cluster.accepted_risks.backups" -}}
{{- end -}}
{{- toJson $file -}}
{{- end }}
