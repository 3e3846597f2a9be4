{{- include "goatq.check" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "goatq.name" . }}
  labels: {{- include "goatq.labels" . | nindent 4 }}
  annotations:
    goatq/nodes: {{ .Values.controller.replicaCount | quote }}
spec:
  replicas: {{ .Values.controller.replicaCount }}
  serviceName: {{ include "goatq.name" . }}-headless
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "goatq.selector" . | nindent 6 }}
  {{- if .Values.controller.persistence.enabled }}
  persistentVolumeClaimRetentionPolicy: {{- toYaml .Values.controller.persistence.retentionPolicy | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "goatq.selector" . | nindent 10 }}
      spec:
        accessModes: {{- toYaml .Values.controller.persistence.accessModes | nindent 10 }}
        {{- with .Values.controller.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.controller.persistence.size }}
  {{- end }}
  template:
    metadata:
      labels:
        {{- include "goatq.selector" . | nindent 8 }}
        {{- with .Values.controller.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ include "goatq.properties" . | sha256sum }}
        {{- with .Values.controller.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "goatq.serviceAccount" . }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.controller.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.controller.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.controller.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.controller.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml .Values.controller.topologySpreadConstraints | nindent 8 }}
      {{- else if .Values.rack.fromTopologyLabel }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.rack.fromTopologyLabel }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "goatq.selector" . | nindent 14 }}
      {{- end }}
      affinity:
        {{- if .Values.controller.affinity }}
        {{- toYaml .Values.controller.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "goatq.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: goatq
          image: {{ include "goatq.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - serve
            - --config
            - /etc/goatq/goatq.properties
            - --set
            - node.id=$(POD_INDEX)
            - --set
            - advertised.listeners={{ .Values.listeners.client.name }}://$(POD_NAME).{{ include "goatq.name" . }}-headless.{{ .Release.Namespace }}.svc:{{ .Values.listeners.client.containerPort }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # The pod index, from 0, is the node id.
            - name: POD_INDEX
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            {{- with .Values.rack.fromTopologyLabel }}
            # Empty, meaning no rack, if the Kubernetes node lacks the label.
            - name: GOATQ_BROKER_RACK
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['{{ . }}']" } }
            {{- end }}
            {{- with .Values.controller.extraEnvVars }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: client, containerPort: {{ .Values.listeners.client.containerPort }} }
            - { name: controller, containerPort: {{ .Values.listeners.controller.containerPort }} }
            - { name: http, containerPort: {{ .Values.http.port }} }
          # A pod is ready once its replicas are in sync. That can take hours, so there is no startup probe to time
          # out. /healthz reports a failed start.
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            failureThreshold: 6
          resources: {{- toYaml .Values.controller.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.containerSecurityContext | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/goatq }
            - { name: config, mountPath: /etc/goatq, readOnly: true }
      volumes:
        - name: config
          configMap:
            name: {{ .Values.existingConfigmap | default (include "goatq.name" .) }}
        {{- if not .Values.controller.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
