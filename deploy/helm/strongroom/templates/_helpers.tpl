{{/*
`helm upgrade --reuse-values` brings no new defaults. So every template also works if a value that older charts lack is missing.
Maps of users are merged with ours, never appended: a key must not be there twice.
*/}}

{{/* Takes a value. Empty only if it is false. */}}
{{- define "strongroom.isOn" -}}
{{- if ne (toString .) "false" }}on{{ end -}}
{{- end }}

{{- define "strongroom.name" -}}
{{- $chart := .Values.nameOverride | default "strongroom" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name)) -}}
{{- if gt (len $name) 40 }}{{ fail "the name of the release is too long: set fullnameOverride to at most 40 characters" }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* Takes the root and a component; "" selects all. */}}
{{- define "strongroom.selector" -}}
app.kubernetes.io/name: {{ (first .).Values.nameOverride | default "strongroom" }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
{{- with last . }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* Takes maps, some of which may be missing. Yields their entries as JSON; a later map wins. */}}
{{- define "strongroom.merged" -}}
{{- $all := dict -}}
{{- range $map := . }}{{ range $key, $value := $map }}{{ $_ := set $all $key $value }}{{ end }}{{ end -}}
{{- toJson $all -}}
{{- end }}

{{/* Takes the root, what follows the name, a component, and optionally a map with `labels` and `annotations`. */}}
{{- define "strongroom.metadata" -}}
{{- $ = first . -}}
{{- $own := ternary (last .) dict (eq (len .) 4) -}}
{{- $selector := include "strongroom.selector" (list $ (index . 2)) | fromYaml -}}
{{- $usual := dict "app.kubernetes.io/version" $.Chart.AppVersion "app.kubernetes.io/managed-by" $.Release.Service -}}
name: {{ include "strongroom.name" $ }}{{ index . 1 }}
namespace: {{ $.Release.Namespace | quote }}
labels: {{ include "strongroom.merged" (list $usual $selector $.Values.commonLabels $own.labels) }}
{{- if or $.Values.commonAnnotations $own.annotations }}
annotations: {{ include "strongroom.merged" (list $.Values.commonAnnotations $own.annotations) }}
{{- end }}
{{- end }}

{{/* The metadata of a pod, and the beginning of its spec. Takes the root, a component, its values, and annotations. */}}
{{- define "strongroom.pod" -}}
{{- $ = first . -}}
{{- $own := index . 2 | default dict -}}
{{- $selector := include "strongroom.selector" (list $ (index . 1)) | fromYaml -}}
{{- $security := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") "fsGroupChangePolicy" "OnRootMismatch" -}}
metadata:
  labels: {{ include "strongroom.merged" (list $.Values.commonLabels $.Values.podLabels $selector) }}
  annotations: {{ include "strongroom.merged" (list $.Values.podAnnotations $own.podAnnotations (last .)) }}
spec:
  enableServiceLinks: false
  securityContext: {{ include "strongroom.merged" (list $security $.Values.podSecurityContext) }}
  nodeSelector: {{ include "strongroom.merged" (list $.Values.nodeSelector $own.nodeSelector) }}
  {{- with concat ($.Values.tolerations | default list) ($own.tolerations | default list) }}
  tolerations: {{ toJson . }}
  {{- end }}
  {{- with $.Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with $.Values.image.pullSecrets }}
  imagePullSecrets:
    {{- range uniq . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "strongroom.container" -}}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ with .Values.image.digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{ include "strongroom.merged" (list $security .Values.containerSecurityContext) }}
{{- end }}

{{/* Takes lists of variables. Yields one list as JSON, in which a later variable replaces one with its name. */}}
{{- define "strongroom.env" -}}
{{- $names := list }}{{ $byName := dict }}{{ $all := list -}}
{{- range $list := . }}{{ range $list }}{{ $names = append $names .name }}{{ $_ := set $byName .name . }}{{ end }}{{ end -}}
{{- range uniq $names }}{{ $all = append $all (get $byName .) }}{{ end -}}
{{- toJson $all -}}
{{- end }}
