{{/* The spec of a job. Takes the root, the step, and what follows the name of its service account. */}}
{{- define "strongroom.job" -}}
{{- $ = first . }}{{ $step := index . 1 }}{{ $name := include "strongroom.name" $ -}}
{{/* Only forming waits for others, so only there a second try can help. */ -}}
backoffLimit: {{ ternary 4 0 (eq $step "form") }}
template:
  {{- include "strongroom.pod" (list $ "job" $.Values.jobs dict) | nindent 2 }}
    serviceAccountName: {{ $name }}{{ last . }}
    restartPolicy: Never
    containers:
      - name: {{ $step }}
        {{- include "strongroom.container" $ | nindent 8 }}
        args:
          - chart
          - {{ $step }}
          - {{ include "strongroom.release" $ | replace "$" "$$" | quote }}
          {{- if eq $step "apply" }}
          - --settings=/settings/settings.json
        {{- with $.Values.backup.credentialsSecret }}
        envFrom: [{ secretRef: { name: {{ quote . }} } }]
        {{- end }}
          {{- end }}
        {{- $needsStoreCa := and (eq $step "apply") $.Values.backup.caSecret }}
        {{- if eq $step "prepare" }}
        env: {{ include "strongroom.rolloutEnv" $ }}
        {{- else if $needsStoreCa }}
        env: [{ name: AWS_CA_BUNDLE, value: /store-ca/ca.crt }]
        {{- end }}
        resources: {{ include "strongroom.jobResources" $ }}
        volumeMounts:
          - { name: memory, mountPath: /tmp }
          {{- if eq $step "apply" }}
          - { name: settings, mountPath: /settings }
          {{- end }}
          {{- if $needsStoreCa }}
          - { name: store-ca, mountPath: /store-ca }
          {{- end }}
    volumes:
      {{- if $needsStoreCa }}
      - { name: store-ca, secret: { secretName: {{ quote $.Values.backup.caSecret }}, items: [{ key: ca.crt, path: ca.crt }] } }
      {{- end }}
      - { name: memory, emptyDir: { medium: Memory, sizeLimit: 4Mi } }
      {{- if eq $step "apply" }}
      - { name: settings, configMap: { name: {{ $name }}-settings } }
      {{- end }}
{{- end }}

{{/* A service account for jobs. Takes the root, what follows its name, and annotations. */}}
{{- define "strongroom.account" -}}
{{- $ = first . }}{{ $name := include "strongroom.name" $ }}{{ $suffix := index . 1 }}{{ $annotations := last . -}}
{{- range $kind := list "ServiceAccount" "Role" "RoleBinding" }}
---
apiVersion: {{ ternary "v1" "rbac.authorization.k8s.io/v1" (eq $kind "ServiceAccount") }}
kind: {{ $kind }}
metadata:
  {{- include "strongroom.metadata" (list $ $suffix "job" (dict "annotations" $annotations)) | nindent 2 }}
{{- if eq $kind "Role" }}
rules:
  # Kubernetes can't limit this verb by names.
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
    resourceNames: [{{ $name }}-ca, {{ $name }}-shares, {{ $name }}-token, {{ $name }}-unsealer]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, update]
    resourceNames: [{{ $name }}-setup, {{ $name }}-nodes, {{ $name }}-front, {{ $name }}-operator]
  {{- if eq $suffix "-prepare" }}
  - { apiGroups: [""], resources: [pods], verbs: [get] }
  - { apiGroups: [batch], resources: [jobs], verbs: [deletecollection] }
  {{- end }}
{{- else if eq $kind "RoleBinding" }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}{{ $suffix }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}{{ $suffix }}, namespace: {{ $.Release.Namespace | quote }} }]
{{- end }}
{{- end }}
{{- end }}

{{- define "strongroom.jobResources" -}}
{{- (.Values.jobs).resources | default (dict "requests" (dict "cpu" "10m" "memory" "32Mi") "limits" (dict "memory" "256Mi")) | toJson -}}
{{- end }}

{{/* A hash of everything that the jobs get. It is in their names, because a job can't be changed. */}}
{{- define "strongroom.jobInput" -}}
{{- list .Values .Chart.Version (include "strongroom.job" (list . "apply" "-jobs")) (include "strongroom.nodePod" .) | toJson | sha256sum | trunc 8 -}}
{{- end }}

{{/* The variables with which the job `prepare` checks an upgrade, as JSON. */}}
{{- define "strongroom.rolloutEnv" -}}
{{- $rollout := dict
  "nodeConfig" (include "strongroom.nodeConfig" (list . 0))
  "frontConfig" (include "strongroom.frontConfig" .)
  "template" (include "strongroom.nodePod" . | fromYaml | toJson | sha256sum)
  "acceptLossOfQuorum" (.Values.acceptLossOfQuorum | default false)
  "oldHooks" (printf "strongroom/hook-of=%s,strongroom/input!=%s" (include "strongroom.name" .) (include "strongroom.jobInput" .)) -}}
{{- $all := list (dict "name" "POD_NAME" "value" (print (include "strongroom.name" .) "-0")) -}}
{{- range concat (.Values.node.extraEnv | default list) (.Values.front.extraEnv | default list) -}}
  {{- $variable := deepCopy . -}}
  {{- /* A parent chart creates its Secrets only after this hook. */ -}}
  {{- range pick (.valueFrom | default dict) "secretKeyRef" "configMapKeyRef" | keys }}{{ $_ := set (get $variable.valueFrom .) "optional" true }}{{ end -}}
  {{- /* This job has no container of a node's name. */ -}}
  {{- with ($variable.valueFrom).resourceFieldRef }}{{ $_ := unset . "containerName" }}{{ end -}}
  {{- $all = append $all $variable -}}
{{- end -}}
{{- include "strongroom.env" (list $all (list (dict "name" "CHART_ROLLOUT" "value" (toJson $rollout | replace "$" "$$")))) -}}
{{- end }}
