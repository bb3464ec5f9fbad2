{{- $name := include "strongroom.name" . }}
{{- $pods := (include "strongroom.release" . | fromJson).pods }}
{{- $shared := dict
  "data_dir" "/var/lib/strongroom/data"
  "listen" (dict "client" "[::]:7400" "peer" "[::]:7401" "monitor" "[::]:7402")
  "unsealers" (include "strongroom.unsealers" . | fromJson).all
  "backup" (dict "allow_http" (.Values.backup.store.allow_http | default false)) }}
{{- if .Values.backup.existingClaim }}{{ $_ := set $shared.backup "directory" "/backups" }}{{ end }}
{{- $shared = mergeOverwrite $shared (deepCopy .Values.node.config) }}
{{- $founders := list }}
{{- range $ordinal, $pod := slice $pods 0 3 }}
  {{- $founders = append $founders (dict "id" (add1 $ordinal) "name" (printf "%s-%d" $name $ordinal) "address" (print $pod.host ":7401")) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "strongroom.metadata" (list . "-nodes" "node") | nindent 2 }}
data:
  {{- range $ordinal, $pod := $pods }}
  {{- $id := int $pod.id }}
  {{- $others := list }}
  {{- range $pods }}{{ if ne .host $pod.host }}{{ $others = append $others (print .host ":7401") }}{{ end }}{{ end }}
  {{- $own := dict
    "node" (dict "id" $id "name" (printf "%s-%d" $name $ordinal) "address" (print $pod.host ":7401"))
    "cluster" (ternary (dict "members" $founders) (dict "join" $others) (le $id 3))
    "tls" (dict "certificate" (printf "/tls/node-%d.crt" $id) "key" (printf "/tls/node-%d.key" $id) "ca" "/tls/ca.crt") }}
  {{ $name }}-{{ $ordinal }}.toml: |
    {{- include "strongroom.toml" (merge $own (deepCopy $shared)) | trim | nindent 4 }}
  {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "strongroom.metadata" (list . "" "node") | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  # Time for the fronts to find a restarted node, before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "strongroom.selector" (list . "node") | nindent 6 }}
  # Nothing here depends on replicas or nodeIds: restarts beside a pod that has lost its volume would cost the quorum.
  template:
    metadata:
      labels:
        {{- include "strongroom.selector" (list . "node") | nindent 8 }}
      annotations: {{ merge (dict "checksum/config" (toJson $shared | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      {{- include "strongroom.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      # On SIGTERM a node hands leadership over, and finishes its calls.
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "strongroom.selector" (list . "node") | fromYaml)) }}
          {{- if eq .Values.node.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - { weight: 100, podAffinityTerm: {{ toJson $term }} }
            - { weight: 50, podAffinityTerm: {{ merge (dict "topologyKey" "topology.kubernetes.io/zone") $term | toJson }} }
      containers:
        - name: node
          {{- include "strongroom.container" . | nindent 10 }}
          args: [server, --config, /config/$(POD_NAME).toml]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # For `kubectl exec … -- strongroom unseal`.
            - name: STRONGROOM_CA
              value: /tls/ca.crt
            {{- include "strongroom.clusterId" (list . "STRONGROOM_SERVER__CLUSTER__ID" "nodes") | nindent 12 }}
            {{- with .Values.node.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: client, containerPort: 7400 }
            - { name: peer, containerPort: 7401 }
            - { name: monitor, containerPort: 7402 }
          # No liveness probe: a node ends by itself when it can't go on, and a restart may cost a ceremony.
          readinessProbe: { httpGet: { path: /readyz, port: monitor }, periodSeconds: 2, timeoutSeconds: 2 }
          resources: {{ toJson .Values.node.resources }}
          {{- if and (.Values.restore).enabled .Values.backup.credentialsSecret }}
          envFrom: [{ secretRef: { name: {{ quote .Values.backup.credentialsSecret }} } }]
          {{- end }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/strongroom }
            - { name: config, mountPath: /config }
            - { name: tls, mountPath: /tls }
            {{- if or .Values.unsealer.generate .Values.unsealer.existingSecret }}
            - { name: unsealer, mountPath: /unsealer }
            {{- end }}
            {{- if (.Values.restore).enabled }}
            - { name: operator, mountPath: /operator }
            {{- end }}
            {{- if .Values.backup.existingClaim }}
            - { name: backups, mountPath: /backups }
            {{- end }}
            {{- with .Values.node.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }}-nodes } }
        {{- if .Values.certificates.issuerRef }}
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: {{ $name }}-front, items: [{ key: ca.crt, path: ca.crt }] }
              {{- range $id := untilStep 1 33 1 }}
              - secret:
                  name: {{ $name }}-node-{{ $id }}
                  optional: true
                  items: [{ key: tls.crt, path: node-{{ $id }}.crt }, { key: tls.key, path: node-{{ $id }}.key }]
              {{- end }}
        {{- else }}
        - { name: tls, secret: { secretName: {{ $name }}-nodes, defaultMode: 0440 } }
        {{- end }}
        {{- if or .Values.unsealer.generate .Values.unsealer.existingSecret }}
        # Optional, so that the shares open the cluster when it is gone.
        - { name: unsealer, secret: { secretName: {{ .Values.unsealer.existingSecret | default (print $name "-unsealer") }}, defaultMode: 0440, optional: true } }
        {{- end }}
        {{- if (.Values.restore).enabled }}
        - { name: operator, secret: { secretName: {{ $name }}-operator, defaultMode: 0440 } }
        {{- end }}
        {{- with .Values.backup.existingClaim }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
        {{- end }}
        {{- with .Values.node.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.storage.size }} } }
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "strongroom.metadata" (list . "-nodes" "node") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "strongroom.selector" (list . "node") | nindent 6 }}
