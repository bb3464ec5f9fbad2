{{- $name := include "strongroom.name" . }}
# For applications.
apiVersion: v1
kind: Service
metadata:
  {{- include "strongroom.metadata" (list . "" "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "strongroom.selector" (list . "front") | nindent 4 }}
  ports: [{ name: client, port: 7400 }]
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
