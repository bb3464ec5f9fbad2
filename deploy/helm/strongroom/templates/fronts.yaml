{{- $name := include "strongroom.name" . }}
{{- $nodes := list }}
{{- range (include "strongroom.release" . | fromJson).pods }}{{ $nodes = append $nodes (print .host ":7400") }}{{ end }}
{{- $config := merge (dict
  "nodes" $nodes
  "listen" (dict "client" "[::]:7400" "monitor" "[::]:7402")
  "tls" (dict "certificate" "/tls/tls.crt" "key" "/tls/tls.key" "ca" "/tls/ca.crt")) .Values.front.config }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "strongroom.metadata" (list . "-front" "front") | nindent 2 }}
data:
  front.toml: |
    {{- include "strongroom.toml" $config | trim | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "strongroom.metadata" (list . "-front" "front") | nindent 2 }}
spec:
  replicas: {{ .Values.front.replicas }}
  strategy: { rollingUpdate: { maxUnavailable: 0 } }
  selector:
    matchLabels:
      {{- include "strongroom.selector" (list . "front") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "strongroom.selector" (list . "front") | nindent 8 }}
      annotations: {{ merge (dict "checksum/config" (toJson $config | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      {{- include "strongroom.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "strongroom.selector" (list . "front") | nindent 14 }}
      containers:
        - name: front
          {{- include "strongroom.container" . | nindent 10 }}
          args: [front, --config, /config/front.toml]
          env:
            {{- include "strongroom.clusterId" (list . "STRONGROOM_FRONT__CLUSTER__ID" "front") | nindent 12 }}
          ports:
            - { name: client, containerPort: 7400 }
            - { name: monitor, containerPort: 7402 }
          readinessProbe: { httpGet: { path: /readyz, port: monitor }, periodSeconds: 2, timeoutSeconds: 2 }
          livenessProbe: { httpGet: { path: /livez, port: monitor }, timeoutSeconds: 5, failureThreshold: 6 }
          resources: {{ toJson .Values.front.resources }}
          volumeMounts:
            - { name: config, mountPath: /config }
            - { name: tls, mountPath: /tls }
      volumes:
        - { name: config, configMap: { name: {{ $name }}-front } }
        - { name: tls, secret: { secretName: {{ $name }}-front, defaultMode: 0440 } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "strongroom.metadata" (list . "-front" "front") | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "strongroom.selector" (list . "front") | nindent 6 }}
