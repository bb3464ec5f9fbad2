{{/* Takes the root. Yields the groups of recording rules and alerts, limited to this release, as a list in YAML. */}}
{{- define "strongroom.ruleGroups" -}}
{{- $groups := list -}}
{{- range list "files/records.yml" "files/alerts.yml" -}}
  {{- $text := $.Files.Get . | replace "docs/operations/runbook.md" $.Values.monitoring.runbookUrl -}}
  {{- $groups = concat $groups (fromYaml $text).groups -}}
{{- end -}}
{{- range $group := $groups -}}
  {{- range $rule := $group.rules -}}
    {{- $query := include "strongroom.scopedQuery" (list $ $rule.expr) -}}
    {{- /* absent() takes no label from a pattern, and routes may go by the job. */ -}}
    {{- $withJob := printf `label_replace(${0}, "job", "%s", "", "")` (include "strongroom.scrapeJob" $) -}}
    {{- $_ := set $rule "expr" (regexReplaceAll `absent\(up\{job=~[^}]*\}\)` $query $withJob) -}}
    {{- /* A fixed label, because absent() has no series to take the namespace from. */ -}}
    {{- $_ := set $rule "labels" (merge (dict "namespace" $.Release.Namespace) ($rule.labels | default dict)) -}}
  {{- end -}}
{{- end -}}
{{- toYaml $groups -}}
{{- end }}

{{/* Takes the root. The job of the nodes in Prometheus; that of the fronts has "-front" after it. */}}
{{- define "strongroom.scrapeJob" -}}
{{- .Values.monitoring.job | default (printf "%s/%s" .Release.Namespace (include "strongroom.name" .)) -}}
{{- end }}

{{/* Takes the root and "" or "-front". Without ServiceMonitors, people also use the job of the plain rule files. */}}
{{- define "strongroom.jobMatcher" -}}
{{- $root := first . -}}
{{- $job := print (include "strongroom.scrapeJob" $root) (last .) -}}
{{- if or $root.Values.monitoring.serviceMonitor $root.Values.monitoring.job -}}
  {{- printf `job="%s"` $job -}}
{{- else -}}
  {{- printf `job=~"%s|strongroom%s"` $job (last .) -}}
{{- end -}}
{{- end }}

{{/* Takes the root and a query in PromQL. Limits each selector of the query to this release. */}}
{{- define "strongroom.scopedQuery" -}}
{{- $root := first . -}}
{{- $query := last . -}}
{{- /* The name of a metric or of a recorded series, and its matchers if it has any. */ -}}
{{- $pattern := `\b(up|process_\w+|strongroom_\w+|job\w*:[\w:]+)\b(\{[^}]*\})?` -}}
{{- $textBetween := regexSplit $pattern $query -1 -}}
{{- range $index, $selector := regexFindAll $pattern $query -1 -}}
  {{- index $textBetween $index -}}
  {{- include "strongroom.scopedSelector" (list $root $selector) -}}
{{- end -}}
{{- last $textBetween -}}
{{- end }}

{{/* Takes the root and one selector. */}}
{{- define "strongroom.scopedSelector" -}}
{{- $root := first . -}}
{{- $selector := last . -}}
{{- $metric := regexFind `^[\w:]+` $selector -}}
{{- $matchers := regexFindAll `\w+\s*[=!~]+\s*"[^"]*"` $selector -1 -}}
{{- $scope := include "strongroom.jobMatcher" (list $root "") -}}
{{- if or (hasPrefix "strongroom_front_" $metric) (has `job="strongroom-front"` $matchers) -}}
  {{- $scope = include "strongroom.jobMatcher" (list $root "-front") -}}
{{- else if regexMatch `^strongroom_(s3|watch)_` $metric -}}
  {{- /* The chart deploys neither gateways nor `audit watch`, so it does not know their jobs. */ -}}
  {{- $scope = $root.Values.monitoring.externalMatchers | default (printf `namespace=~"%s|"` $root.Release.Namespace) -}}
{{- end -}}
{{- $otherMatchers := without $matchers `job="strongroom"` `job="strongroom-front"` -}}
{{- printf "%s{%s}" $metric (prepend $otherMatchers $scope | join ", ") -}}
{{- end }}
