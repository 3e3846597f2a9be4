{{- include "goatq.plan" . }}
{{- $plan := .Values.plan }}
{{- range $role, $pool := $plan.pools }}
{{- if $pool.ids }}
{{- $values := $pool.values }}
{{- $allNodes := include "goatq.selector" $ }}
{{- $ownPool := printf "%s\napp.kubernetes.io/component: %s" $allNodes $role }}
{{- /* A dedicated controller may share a Kubernetes node or zone with a broker. */}}
{{- $spreadFrom := ternary $allNodes $ownPool $plan.pools.controller.isBroker }}
{{- $maxWait := and $plan.clustered $pool.isBroker $.Values.rollingRestart.maxWaitSeconds | default 0 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $pool.name }}
  labels: {{- include "goatq.labels" $ | nindent 4 }}
  # The next upgrade reads these.
  annotations:
    goatq/nodes: {{ len $pool.ids | quote }}
    goatq/brokers: {{ quote $pool.isBroker }}
    goatq/replicated: {{ quote $plan.replicated }}
    goatq/node-security: {{ include "goatq.nodeSecurity" (list $ $plan.oldListener) | quote }}
    {{- if $.Values.controller.autoJoin }}
    goatq/auto-join: "true"
    {{- end }}
    {{- with $plan.step }}
    goatq/migration-step: {{ . }}
    goatq/migration-target: {{ include "goatq.migrationTarget" $ | quote }}
    {{- end }}
spec:
  replicas: {{ len $pool.ids }}
  {{- with $values.minId }}
  ordinals: { start: {{ int . }} }
  {{- end }}
  serviceName: {{ $plan.name }}-headless
  podManagementPolicy: Parallel
  selector:
    {{- /* Selectors are immutable, and the controllers' predates the component label. */}}
    matchLabels: {{- ternary $allNodes $ownPool (eq $role "controller") | nindent 6 }}
  {{- if $values.persistence.enabled }}
  persistentVolumeClaimRetentionPolicy: {{- toYaml $values.persistence.retentionPolicy | nindent 4 }}
  volumeClaimTemplates:
    {{- range $name, $volume := dict "data" $values.persistence "journal" $values.journal }}
    {{- if $volume.enabled }}
    - metadata:
        name: {{ $name }}
        labels: {{- $allNodes | nindent 10 }}
      spec:
        accessModes: {{- toYaml $values.persistence.accessModes | nindent 10 }}
        {{- with $volume.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $volume.size }}
    {{- end }}
    {{- end }}
  {{- end }}
  template:
    metadata:
      labels: {{- merge (fromYaml $allNodes) ($values.podLabels | default dict) (fromYaml $ownPool) | toYaml | nindent 8 }}
      annotations:
        {{- /* Names that follow from the domain change together, so the first stands for all and growth restarts no pod. */}}
        {{- $external := and $pool.namedAfterPods (first $pool.external) | default $pool.external }}
        {{- /* A running node learns of new voters from the metadata. */}}
        {{- $config := regexReplaceAll `controller.quorum.bootstrap.servers=.*` (include "goatq.properties" (list $ $pool)) "" }}
        checksum/config: {{ list $config $external | toJson | sha256sum | quote }}
        {{- with $values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "goatq.podFields" (list $ $values) | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $.Values.terminationGracePeriodSeconds $maxWait }}
      {{- if $values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml $values.topologySpreadConstraints | nindent 8 }}
      {{- else if $.Values.rack.fromTopologyLabel }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ $.Values.rack.fromTopologyLabel }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $spreadFrom | nindent 14 }}
      {{- end }}
      {{- if $values.affinity }}
      affinity: {{- toYaml $values.affinity | nindent 8 }}
      {{- else if $values.podAntiAffinityPreset }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $spreadFrom)) }}
      affinity:
        podAntiAffinity:
          {{- if eq $values.podAntiAffinityPreset "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{- toYaml $term | nindent 16 }}
          {{- end }}
      {{- end }}
      containers:
        - name: goatq
          image: {{ include "goatq.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args:
            - serve
            - --config
            - /etc/goatq/goatq.properties
            - --set
            - node.id=$(POD_INDEX)
            {{- /* Not in the config file, which a restarted container would read before its pod has the volume. */}}
            {{- if $values.journal.enabled }}
            - --set
            - log.journal.dir=/var/lib/goatq-journal/journal
            {{- end }}
            {{- with include "goatq.advertisedListeners" (list $ $pool) }}
            - --set
            - advertised.listeners={{ . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # The pod's ordinal is the node id.
            - name: POD_INDEX
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            {{- if $pool.external }}
            - name: HOST_IP
              valueFrom: { fieldRef: { fieldPath: status.hostIP } }
            {{- end }}
            {{- with $.Values.rack.fromTopologyLabel }}
            # Empty, meaning no rack, if the Kubernetes node lacks the label.
            - name: GOATQ_BROKER_RACK
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['{{ . }}']" } }
            {{- end }}
            {{- with $.Values.existingKraftSecret }}
            - name: GOATQ_CLUSTER_ID
              valueFrom: { secretKeyRef: { name: {{ quote . }}, key: cluster-id } }
            {{- end }}
            {{- if $maxWait }}
            {{- /* Older images ignore unknown keys only in variables with this prefix. */}}
            - { name: KAFKA_CONTROLLED_SHUTDOWN_MAX_WAIT_MS, value: {{ mul $maxWait 1000 | quote }} }
            - { name: KAFKA_CONTROLLED_SHUTDOWN_DNS_CACHE_MS, value: {{ mul $.Values.rollingRestart.dnsCacheSeconds 1000 | quote }} }
            {{- end }}
            {{- /* A plaintext broker needs none of these. */}}
            {{- if or $plan.nodeListener.forNodes $plan.nodesLogIn (not $pool.isBroker) }}
            {{- $own := printf "$(POD_NAME).%s:%v" $plan.domain $plan.nodeListener.containerPort }}
            {{- include "goatq.adminEnv" (list $ (ternary $own "" $pool.isBroker)) | nindent 12 }}
            {{- end }}
            {{- if $plan.plain }}
            {{- range $n, $user := $plan.users }}
            - { name: PASSWORD_{{ $n }}, valueFrom: {{ include "goatq.passwordSource" . }} }
            {{- end }}
            {{- end }}
            {{- with $pool.extraEnvVars }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            {{- range $name, $listener := $pool.listeners }}
            - { name: {{ $name }}, containerPort: {{ .containerPort }} }
            {{- end }}
            - { name: http, containerPort: {{ $.Values.http.port }} }
            {{- if and $.Values.schemaRegistry.enabled $pool.isBroker }}
            - { name: schema-registry, containerPort: {{ $.Values.schemaRegistry.port }} }
            {{- end }}
            {{- if and $.Values.sqs.enabled $pool.isBroker }}
            - { name: sqs, containerPort: {{ $.Values.sqs.port }} }
            {{- end }}
          {{- include "goatq.probes" (list $ $values $maxWait) | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml $values.resources | nindent 12 }}
          securityContext: {{- toYaml $.Values.containerSecurityContext | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/goatq }
            {{- if $values.journal.enabled }}
            - { name: journal, mountPath: /var/lib/goatq-journal }
            {{- end }}
            - { name: config, mountPath: /etc/goatq, readOnly: true }
            - { name: chart, mountPath: /etc/goatq-chart, readOnly: true }
            {{- if $plan.tlsSecret }}
            - { name: tls, mountPath: /etc/goatq-tls, readOnly: true }
            {{- end }}
            {{- with $pool.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with $values.sidecars }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        - { name: config, configMap: { name: {{ $pool.existingConfigmap | default $pool.name | quote }} } }
        - { name: chart, configMap: { name: {{ $plan.name }}-chart } }
        {{- with $plan.tlsSecret }}
        - { name: tls, secret: { secretName: {{ quote . }} } }
        {{- end }}
        {{- if not $values.persistence.enabled }}
        - { name: data, emptyDir: {} }
        {{- end }}
        {{- with $pool.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
{{- end }}
