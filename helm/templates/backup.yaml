{{- include "goatq.plan" . }}
{{- $options := .Values.backup }}
{{- if $options.enabled }}
{{- $location := required "backup.enabled needs backup.location" $options.location }}
{{- $args := concat ($options.extraArgs | default list) (list "--" $location) }}
{{- $steps := list (dict "name" "create" "command" "backup create" "args" $args "store" $options) }}
{{- with $options.keepWithin }}
  {{- $args = list "--yes" (print "--keep-within=" .) "--" $location }}
  {{- $steps = append $steps (dict "name" "prune" "command" "backup prune" "args" $args "store" $options) }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "goatq.shortName" . }}-backup
  labels: {{- include "goatq.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $options.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec: {{- include "goatq.adminJobSpec" (dict "root" . "steps" $steps) | nindent 6 }}
{{- end }}
