{{- if include "strongroom.isOn" .Values.enabled }}
{{- $name := include "strongroom.name" . }}
{{- $pod := include "strongroom.nodePod" . | fromYaml }}
{{- $_ := set $pod.metadata.annotations "checksum/template" (toJson $pod | sha256sum) }}
{{- $volumes := list "data" }}
{{- range $pod.spec.volumes }}
  {{- if has .name $volumes }}{{ fail (printf "node.extraVolumes: the name %s is taken" .name) }}{{ end }}
  {{- $volumes = append $volumes .name }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "strongroom.metadata" (list . "-nodes" "node") | nindent 2 }}
data:
  {{- range $ordinal := until (int .Values.replicas) }}
  {{ $name }}-{{ $ordinal }}.toml: |
    {{- include "strongroom.nodeConfig" (list $ $ordinal) | nindent 4 }}
  {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "strongroom.metadata" (list . "" "node") | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  # Time for the fronts to find a restarted node, before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "strongroom.selector" (list . "node") | nindent 6 }}
  template:
    {{- toYaml $pod | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- range $field, $entries := pick .Values.storage "labels" "annotations" }}
        {{- with $entries }}
        {{ $field }}: {{ toJson . }}
        {{- end }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.storage.size }} } }
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
{{- if include "strongroom.isOn" (.Values.podDisruptionBudget).enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "strongroom.metadata" (list . "-nodes" "node") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "strongroom.selector" (list . "node") | nindent 6 }}
{{- end }}
{{- end }}
