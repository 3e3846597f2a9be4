{{- include "goatq.plan" . }}
{{- $name := .Values.plan.name }}
{{- if .Values.metrics.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "goatq.name" . }}
  labels:
    {{- include "goatq.labels" . | nindent 4 }}
    {{- with .Values.metrics.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "goatq.selector" . | nindent 6 }}
  endpoints:
    {{- range list "/metrics" (and .Values.metrics.serviceMonitor.clientMetrics "/metrics/clients") | compact }}
    - port: http
      path: {{ . }}
      interval: {{ $.Values.metrics.serviceMonitor.interval }}
      {{- if $.Values.http.tls }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc
        ca: { secret: { name: {{ quote $.Values.plan.tlsSecret }}, key: ca.crt } }
      {{- end }}
      {{- $clients := ne . "/metrics" }}
      {{- with $.Values.metrics.serviceMonitor }}
      {{- if or $clients .strimziLabels .relabelings }}
      relabelings:
        {{- if $clients }}
        - { targetLabel: job, replacement: {{ $name }}-clients }
        {{- end }}
        {{- if .strimziLabels }}
        - { sourceLabels: [__meta_kubernetes_pod_name], targetLabel: kubernetes_pod_name }
        - { targetLabel: strimzi_io_cluster, replacement: {{ $name }} }
        - { targetLabel: strimzi_io_name, replacement: {{ $name }}-kafka }
        - { targetLabel: container, replacement: kafka }
        {{- end }}
        {{- with .relabelings }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- end }}
      {{- with .metricRelabelings }}
      metricRelabelings: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
    {{- end }}
{{- end }}

{{- $options := .Values.metrics.prometheusRule }}
{{- if $options.enabled }}
{{- $targets := printf `namespace=%q, job="%s-headless"` .Release.Namespace $name }}
{{- $group := first (.Files.Get "monitoring/alerts.yaml" | fromYaml).groups }}
{{- $rules := list }}
{{- range $rule := $group.rules }}
  {{- $_ := set . "expr" (replace `job=~".*goatq.*"` $targets .expr) }}
  {{- with $options.runbookUrl }}
    {{- $_ = set $rule.annotations "runbook_url" (replace "docs/operate/runbook.md" . $rule.annotations.runbook_url) }}
  {{- end }}
  {{- if not (has .alert $options.disabled) }}{{ $rules = append $rules . }}{{ end }}
{{- end }}
{{- $groups := list (set $group "rules" $rules) }}
{{- if $options.confluentNames }}
  {{- $recorded := .Files.Get "monitoring/confluent-rules.yaml" | replace `job=~".*goatq.*"` $targets | fromYaml }}
  {{- $groups = concat $groups $recorded.groups }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "goatq.labels" . | nindent 4 }}
    {{- with $options.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups: {{- concat $groups ($options.groups | default list) | toYaml | nindent 4 }}
{{- end }}

{{- if .Values.metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- include "goatq.labels" . | nindent 4 }}
    {{- merge dict (.Values.metrics.dashboard.labels | default dict) (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  goatq.json: |
    {{- .Files.Get "monitoring/dashboard.json" | nindent 4 }}
{{- end }}
