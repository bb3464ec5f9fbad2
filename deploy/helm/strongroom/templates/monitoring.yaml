{{- if include "strongroom.isOn" .Values.enabled }}
{{- $job := include "strongroom.scrapeJob" . }}
{{- if .Values.monitoring.serviceMonitor }}
{{- range $component, $suffix := dict "node" "" "front" "-front" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "strongroom.metadata" (list $ $suffix $component $.Values.monitoring) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "strongroom.selector" (list $ $component) | nindent 6 }}
  endpoints:
    - port: monitor
      interval: {{ $.Values.monitoring.interval | default "15s" }}
      relabelings:
        - { targetLabel: job, replacement: {{ print $job $suffix | quote }} }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "strongroom.metadata" (list . "" "" $.Values.monitoring) | nindent 2 }}
spec:
  groups:
    {{- include "strongroom.ruleGroups" . | nindent 4 }}
{{- end }}
{{- if .Values.monitoring.dashboards }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "strongroom.metadata" (list . "-dashboards" "" (dict "labels" (dict "grafana_dashboard" "1"))) | nindent 2 }}
data:
  {{- (.Files.Glob "files/dashboards/*.json").AsConfig | nindent 2 }}
{{- end }}
{{- end }}
