{{/* The spec of a job. Takes the root, the step, and what follows the name of its service account. */}}
{{- define "strongroom.job" -}}
{{- $ = first . }}{{ $step := index . 1 }}{{ $name := include "strongroom.name" $ -}}
{{/* Only forming waits for others, so only there a second try can help. */ -}}
backoffLimit: {{ ternary 4 0 (eq $step "form") }}
ttlSecondsAfterFinished: 86400
template:
  metadata:
    labels:
      {{- include "strongroom.selector" (list $ "job") | nindent 6 }}
    annotations: {{ toJson $.Values.podAnnotations }}
  spec:
    {{- include "strongroom.pod" $ | nindent 4 }}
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
        resources: { requests: { cpu: 10m, memory: 32Mi }, limits: { memory: 256Mi } }
        volumeMounts:
          - { name: memory, mountPath: /tmp }
          {{- if eq $step "apply" }}
          - { name: settings, mountPath: /settings }
          {{- end }}
    volumes:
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
  {{- include "strongroom.metadata" (list $ $suffix "job") | nindent 2 }}
  annotations: {{ toJson $annotations }}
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
{{- else if eq $kind "RoleBinding" }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}{{ $suffix }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}{{ $suffix }}, namespace: {{ $.Release.Namespace | quote }} }]
{{- end }}
{{- end }}
{{- end }}
