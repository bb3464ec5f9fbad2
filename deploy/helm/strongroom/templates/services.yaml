{{- if include "strongroom.isOn" .Values.enabled }}
{{- $name := include "strongroom.name" . }}
{{- $public := list (dict "suffix" "" "pods" "front" "port" (dict "name" "client" "port" 7400) "values" .Values.service) }}
{{- range $part, $port := dict "console" 7400 "kmip" 5696 }}
  {{- $values := index $.Values $part | default dict }}
  {{- if $values.enabled }}
    {{- $public = append $public (dict "suffix" (print "-" $part) "pods" "node" "port" (dict "name" $part "port" $port) "values" ($values.service | default dict)) }}
  {{- end }}
{{- end }}
{{- range $public }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "strongroom.metadata" (list $ .suffix "" .values) | nindent 2 }}
spec:
  {{- range $field, $value := omit .values "labels" "annotations" "nodePort" }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  {{- if eq .suffix "-console" }}
  # A session is known only to the node where it began.
  sessionAffinity: ClientIP
  {{- end }}
  selector:
    {{- include "strongroom.selector" (list $ .pods) | nindent 4 }}
  ports: [{{ merge .port (pick .values "nodePort") | toJson }}]
{{- end }}
{{- range $component := list "node" "front" }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "strongroom.metadata" (list $ (printf "-%ss" $component) $component) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "strongroom.selector" (list $ $component) | nindent 4 }}
  ports: [{ name: monitor, port: 7402 }]
{{- end }}
{{- range $ordinal := until (int .Values.replicas) }}
---
# An address that outlives the pod, so that no cache of names leads to the former one.
apiVersion: v1
kind: Service
metadata:
  {{- include "strongroom.metadata" (list $ (printf "-%d" $ordinal) "") | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $ordinal }} }
  ports: [{ name: client, port: 7400 }, { name: peer, port: 7401 }]
{{- end }}
{{- end }}
