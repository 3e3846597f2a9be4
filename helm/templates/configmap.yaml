{{- include "goatq.plan" . }}
{{- range .Values.plan.pools }}
{{- if and .ids (not .existingConfigmap) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .name }}
  labels: {{- include "goatq.labels" $ | nindent 4 }}
data:
  goatq.properties: |
    {{- include "goatq.properties" (list $ .) | trim | nindent 4 }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Values.plan.name }}-chart
  labels: {{- include "goatq.labels" . | nindent 4 }}
data:
  admin.properties: |
    {{- include "goatq.adminProperties" . | nindent 4 }}
  {{- if .Values.externalAccess.enabled }}
  external.properties: |
    {{- range $pool := .Values.plan.pools }}
    {{- range $n, $address := .external }}
    {{- $id := add (first $pool.ids) $n }}
    {{- with .host }}
    {{ $id }}.host={{ ternary (printf "[%s]" .) . (contains ":" .) }}
    {{- end }}
    {{ $id }}.port={{ .port }}
    {{- end }}
    {{- end }}
  {{- end }}
