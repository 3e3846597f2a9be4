{{- include "goatq.plan" . }}
{{- $topic := "goatq-helm-test" }}
{{- $steps := list
  (dict "name" "wait" "command" "cluster wait" "args" (list "--healthy" (print "--brokers=" .Values.plan.brokers)))
  (dict "name" "create" "command" "topic create" "args" (list $topic "--partitions=1" "--if-not-exists"))
  (dict "name" "produce" "command" "topic produce" "args" (list $topic "--value=hello"))
  (dict "name" "consume" "command" "topic consume" "args" (list $topic "--offset=-1" "-n1"))
  (dict "name" "delete" "command" "topic delete" "args" (list $topic "--yes"))
}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Values.plan.name }}-test
  labels:
    {{- include "goatq.adminSelector" . | nindent 4 }}
    {{- with .Values.provisioning.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    {{- with .Values.provisioning.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- include "goatq.adminPodSpec" (list . $steps) | nindent 2 }}
