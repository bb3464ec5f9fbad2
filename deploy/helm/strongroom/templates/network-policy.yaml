{{- if include "strongroom.isOn" .Values.enabled }}
{{- if .Values.networkPolicy.enabled }}
{{- if and (.Values.console).enabled (not .Values.networkPolicy.operators) }}
  {{- fail "nobody could reach the console: say who may in networkPolicy.operators" }}
{{- end }}
{{- $own := dict "podSelector" (dict "matchLabels" (include "strongroom.selector" (list . "") | fromYaml)) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "strongroom.metadata" (list . "-nodes" "node") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "strongroom.selector" (list . "node") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7401 }]
      from: [{ podSelector: { matchLabels: {{ include "strongroom.selector" (list . "node") | fromYaml | toJson }} } }]
    - ports: [{ port: 7400 }]
      from: {{ prepend .Values.networkPolicy.operators $own | toJson }}
    {{- if (.Values.kmip).enabled }}
    - ports: [{ port: 5696 }]
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
    - ports: [{ port: 7402 }]
      {{- with .Values.networkPolicy.monitoring }}
      from: {{ toJson . }}
      {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "strongroom.metadata" (list . "-front" "front") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "strongroom.selector" (list . "front") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7400 }]
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
    - ports: [{ port: 7402 }]
      {{- with .Values.networkPolicy.monitoring }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
{{- end }}
