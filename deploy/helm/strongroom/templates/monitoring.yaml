{{- $job := printf "%s/%s" .Release.Namespace (include "strongroom.name" .) }}
{{- if .Values.monitoring.serviceMonitor }}
{{- range $component, $suffix := dict "node" "" "front" "-front" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "strongroom.metadata" (list $ $suffix $component) | nindent 2 }}
    {{- with $.Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "strongroom.selector" (list $ $component) | nindent 6 }}
  endpoints:
    - port: monitor
      interval: 15s
      relabelings:
        - { targetLabel: job, replacement: {{ $job }}{{ $suffix }} }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
{{- $groups := list }}
{{- range list "files/records.yml" "files/alerts.yml" }}
  {{- $text := $.Files.Get . | replace "job=\"strongroom" (print "job=\"" $job) | replace "docs/runbook.md" $.Values.monitoring.runbookUrl }}
  {{- $groups = concat $groups (fromYaml $text).groups }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "strongroom.metadata" (list . "" "") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- if .Values.monitoring.dashboards }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "strongroom.metadata" (list . "-dashboards" "") | nindent 2 }}
    grafana_dashboard: "1"
data:
  {{- (.Files.Glob "files/dashboards/*.json").AsConfig | nindent 2 }}
{{- end }}
