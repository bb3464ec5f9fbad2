{{- if include "strongroom.isOn" .Values.enabled }}
{{- $input := include "strongroom.jobInput" . }}
{{- $hookLabels := dict "strongroom/hook-of" (include "strongroom.name" .) "strongroom/input" $input }}
{{- $after := dict "helm.sh/hook" "post-install,post-upgrade,post-rollback" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- $before := dict "helm.sh/hook" "pre-install,pre-upgrade,pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- include "strongroom.account" (list . "-prepare" (merge (dict "helm.sh/hook-weight" "-1") $before)) }}
{{- include "strongroom.account" (list . "-jobs" dict) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "strongroom.metadata" (list . (print "-prepare-" $input) "job" (dict "labels" $hookLabels "annotations" $before)) | nindent 2 }}
spec:
  {{- include "strongroom.job" (list . "prepare" "-prepare") | nindent 2 }}
---
# No hook: with --wait, hooks run only when the pods are ready, which this job brings about.
# Each `helm upgrade` runs it again, to go on after a ceremony. For `helm template` the revision is always 1.
{{- $form := include "strongroom.job" (list . "form" "-jobs") }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "strongroom.metadata" (list . (print "-form-" (print $input .Release.Revision | sha256sum | trunc 8)) "job") | nindent 2 }}
spec:
  {{- $form | nindent 2 }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "strongroom.metadata" (list . "-renew" "job") | nindent 2 }}
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      {{- include "strongroom.job" (list . "renew" "-jobs") | nindent 6 }}
{{- $settings := include "strongroom.settings" . }}
{{- /* Also without settings: an upgrade may have removed the last service account. */}}
{{- if not (.Values.restore).enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "strongroom.metadata" (list . "-settings" "job") | nindent 2 }}
data:
  settings.json: {{ quote $settings }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "strongroom.metadata" (list . (print "-apply-" $input) "job" (dict "labels" $hookLabels "annotations" $after)) | nindent 2 }}
spec:
  {{- include "strongroom.job" (list . "apply" "-jobs") | nindent 2 }}
{{- end }}
{{- end }}
