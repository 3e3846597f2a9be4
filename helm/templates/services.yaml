{{- include "goatq.plan" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "goatq.name" . }}-headless
  labels: {{- include "goatq.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "goatq.selector" . | nindent 4 }}
  ports:
    - { name: client, port: {{ .Values.listeners.client.containerPort }}, targetPort: client }
    {{- range .Values.plan.quorumListeners }}
    - { name: {{ .port }}, port: {{ .containerPort }}, targetPort: {{ .port }} }
    {{- end }}
    - { name: http, port: {{ .Values.http.port }}, targetPort: http }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "goatq.name" . }}
  labels: {{- include "goatq.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    {{- include "goatq.selector" . | nindent 4 }}
    {{- if .Values.controller.controllerOnly }}
    app.kubernetes.io/component: broker
    {{- end }}
  ports:
    - { name: client, port: {{ .Values.service.ports.client }}, targetPort: client }
    {{- if .Values.schemaRegistry.enabled }}
    - { name: schema-registry, port: {{ .Values.schemaRegistry.port }}, targetPort: schema-registry }
    {{- end }}
    {{- if .Values.sqs.enabled }}
    - { name: sqs, port: {{ .Values.sqs.port }}, targetPort: sqs }
    {{- end }}
    {{- range pick .Values.plan.listeners "interbroker" "interbroker-new" }}
    # For the hooks.
    - { name: {{ .port }}, port: {{ .containerPort }}, targetPort: {{ .port }} }
    {{- end }}
