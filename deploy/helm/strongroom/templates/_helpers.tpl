{{- define "strongroom.name" -}}
{{- $name := ternary .Release.Name (printf "%s-strongroom" .Release.Name) (contains "strongroom" .Release.Name) -}}
{{- if gt (len $name) 40 }}{{ fail "the name of the release is too long" }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* Takes the root and a component; "" selects all. */}}
{{- define "strongroom.selector" -}}
app.kubernetes.io/name: strongroom
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
{{- with last . }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* Takes the root, what follows the name, and a component. */}}
{{- define "strongroom.metadata" -}}
name: {{ include "strongroom.name" (first .) }}{{ index . 1 }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "strongroom.selector" (list (first .) (last .)) | nindent 2 }}
{{- end }}

{{- define "strongroom.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile: { type: RuntimeDefault }
  fsGroupChangePolicy: OnRootMismatch
  {{- with .Values.podSecurityContext }}{{ toYaml . | nindent 2 }}{{ end }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "strongroom.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Takes the root, a variable, and the Secret that the chart's CA has issued. */}}
{{- define "strongroom.clusterId" -}}
{{- $ = first . -}}
- name: {{ index . 1 }}
  {{- if $.Values.certificates.issuerRef }}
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
{{- $release := (dict
  "name" $name "pods" $pods "clusterId" .Values.clusterId
  "hosts" (concat (list $name (printf "%s.%s" $name .Release.Namespace) $service (print $service ".cluster.local") "localhost") .Values.certificates.hosts)
  "issuesCertificates" (empty .Values.certificates.issuerRef)
  "generatesUnsealer" .Values.unsealer.generate "unsealers" $unsealers
  "holders" .Values.holders "threshold" .Values.threshold
  "tokenHolder" (.Values.tokenHolder | default (keys .Values.holders | sortAlpha | first) | default "")
  "serviceAccounts" .Values.serviceAccounts) -}}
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
  {{- if and .holdNewMaterial (not .continuous) }}{{ fail "backup.holdNewMaterial needs backup.continuous" }}{{ end -}}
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
{{- toJson (merge (deepCopy .Values.apply) (ternary (dict "cluster" $cluster) dict (not (empty $cluster)))) -}}
{{- end }}

{{/* A value in TOML, on one line. Helm's own function writes whole numbers as floats. */}}
{{- define "strongroom.value" -}}
{{- if kindIs "map" . -}}
  {{- $parts := list -}}
  {{- range $key, $value := . }}{{ $parts = append $parts (printf "%s = %s" $key (include "strongroom.value" $value)) }}{{ end -}}
  {{- printf "{ %s }" (join ", " $parts) -}}
{{- else if kindIs "slice" . -}}
  {{- $parts := list -}}
  {{- range . }}{{ $parts = append $parts (include "strongroom.value" .) }}{{ end -}}
  {{- printf "[%s]" (join ", " $parts) -}}
{{- else }}{{ toJson . }}{{ end -}}
{{- end }}

{{- define "strongroom.toml" -}}
{{- range $key, $value := . }}
{{ $key }} = {{ include "strongroom.value" $value }}
{{- end }}
{{- end }}
