{{- include "goatq.plan" . }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "goatq.serviceAccount" . }}
  labels: {{- include "goatq.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if .Values.pdb.create }}
{{- /*
A dedicated controller may share a Kubernetes node with a broker, and a drain evicts both. So each pool then has a budget.
No pod in two budgets can be evicted, so the first must narrow before Helm creates the second.
*/}}
{{- $pools := .Values.plan.pools }}
{{- $isSplit := not $pools.controller.isBroker }}
{{- range ternary (list $pools.controller $pools.broker) (list $pools.controller) $isSplit }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .name }}
  labels: {{- include "goatq.labels" $ | nindent 4 }}
spec:
  maxUnavailable: {{ $.Values.pdb.maxUnavailable }}
  selector:
    matchLabels: {{- include "goatq.selector" $ | nindent 6 }}
    {{- if $isSplit }}
    {{- /* controller.podLabels can replace the controllers' component label. */}}
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: {{ eq .role "broker" | ternary "In" "NotIn" }}, values: [broker] }
    {{- end }}
{{- end }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "goatq.name" . }}
  labels: {{- include "goatq.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "goatq.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        {{- if .Values.networkPolicy.allowedNamespaceLabels }}
        - namespaceSelector:
            matchLabels: {{- toYaml .Values.networkPolicy.allowedNamespaceLabels | nindent 14 }}
        {{- end }}
        - podSelector: {}
      ports:
        - { port: client, protocol: TCP }
        - { port: http, protocol: TCP }
        {{- if .Values.schemaRegistry.enabled }}
        - { port: schema-registry, protocol: TCP }
        {{- end }}
        {{- if .Values.sqs.enabled }}
        - { port: sqs, protocol: TCP }
        {{- end }}
    {{- if .Values.metrics.serviceMonitor.enabled }}
    {{- with .Values.networkPolicy.metricsNamespaceLabels }}
    - from:
        - namespaceSelector:
            matchLabels: {{- toYaml . | nindent 14 }}
    {{- else }}
    # Prometheus may run anywhere in the cluster.
    - from: [{ namespaceSelector: {} }]
    {{- end }}
      ports:
        - { port: http, protocol: TCP }
    {{- end }}
    # Only the nodes may reach the controller port.
    - from:
        - podSelector:
            matchLabels: {{- include "goatq.selector" . | nindent 14 }}
      ports:
        {{- range .Values.plan.quorumListeners }}
        - { port: {{ .port }}, protocol: TCP }
        {{- end }}
    {{- range pick .Values.plan.listeners "interbroker" "interbroker-new" }}
    - from:
        - podSelector:
            matchLabels: {{- include "goatq.selector" $ | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "goatq.adminSelector" $ | nindent 14 }}
      ports:
        - { port: {{ .port }}, protocol: TCP }
    {{- end }}
    {{- if .Values.externalAccess.enabled }}
    - ports:
        - { port: external, protocol: TCP }
    {{- end }}
{{- end }}
