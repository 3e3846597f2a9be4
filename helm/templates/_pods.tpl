{{/* Takes the root and the values of a pool or of the hooks. Prints the fields that every pod has. */}}
{{- define "goatq.podFields" -}}
{{- $values := (first .).Values -}}
serviceAccountName: {{ include "goatq.serviceAccount" (first .) }}
automountServiceAccountToken: false
enableServiceLinks: false
{{- $context := $values.podSecurityContext }}
{{- if $values.openShift }}{{ $context = omit ($context | default dict) "runAsUser" "runAsGroup" "fsGroup" }}{{ end }}
securityContext: {{- toYaml $context | nindent 2 }}
{{- with $values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick (last .) "priorityClassName" "nodeSelector" "tolerations" "initContainers" }}
{{- if $value }}{{ dict $key $value | toYaml | nindent 0 }}{{ end }}
{{- end }}
{{- end }}

{{/* Takes the root and a broker's address, or "" for the Service. Prints the variables that goatq commands need. */}}
{{- define "goatq.adminEnv" -}}
{{- $root := first . }}
{{- $plan := $root.Values.plan }}
{{- $port := ternary $root.Values.service.ports.client $plan.nodeListener.containerPort (not $plan.nodeListener.forNodes) -}}
- name: GOATQ_BOOTSTRAP_SERVER
  value: {{ last . | default (printf "%s.%s.svc:%v" $plan.name $root.Release.Namespace $port) }}
- name: GOATQ_COMMAND_CONFIG
  value: /etc/goatq-chart/admin.properties
{{- if $plan.nodesLogIn }}
- name: PASSWORD_NODE
  valueFrom: { secretKeyRef: { name: {{ quote $plan.saslSecret }}, key: inter-broker-password } }
{{- end }}
{{- end }}

{{/* Takes the root, a pool's values and how long its nodes wait for their turn to stop. Prints their probes. */}}
{{- define "goatq.probes" -}}
{{- $values := index . 1 }}
{{- $maxWait := last . }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty (first .).Values.http.tls) }}
{{- $probes := dict }}
{{- /* Readiness can take hours while replicas catch up, so no probe that restarts a node waits for it. */}}
{{- range $kind, $path := dict "startup" "/healthz" "liveness" "/healthz" "readiness" "/readyz" }}
  {{- $field := print $kind "Probe" }}
  {{- $options := get $values $field }}
  {{- with get $values (print "custom" (title $field)) }}
    {{- $_ := set $probes $field . }}
  {{- else }}
    {{- $probe := set (omit $options "enabled") "httpGet" (dict "path" $path "port" "http" "scheme" $scheme) }}
    {{- /* The pod's grace period includes that wait, which would only delay the restart of a node that hangs. */}}
    {{- if and $maxWait (ne $kind "readiness") }}
      {{- $_ := set $probe "terminationGracePeriodSeconds" (first $).Values.terminationGracePeriodSeconds }}
    {{- end }}
    {{- if $options.enabled }}{{ $_ := set $probes $field $probe }}{{ end }}
  {{- end }}
{{- end }}
{{- with $probes }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* Takes a user. Prints the source of a variable that holds the password. */}}
{{- define "goatq.passwordSource" -}}
{{ dict "secretKeyRef" (dict "name" .existingSecret "key" (.key | default "password")) | toJson }}
{{- end }}

{{/* These differ from the nodes' labels, so that Services and the disruption budgets do not select hooks. */}}
{{- define "goatq.adminSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-admin
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/*
Takes the root and a list of steps (name, command, args, user, store). Prints the spec of a pod that runs them in order.
The image has no shell, so each step is a container.
*/}}
{{- define "goatq.adminPodSpec" -}}
{{- $root := first . }}
{{- $steps := last . }}
{{- $values := $root.Values }}
{{- $tls := hasSuffix "SSL" $values.plan.nodeListener.protocol -}}
restartPolicy: Never
{{ include "goatq.podFields" (list $root $values.provisioning) }}
{{- range $field, $group := dict "initContainers" (initial $steps) "containers" (list (last $steps)) }}
{{- with $group }}
{{ $field }}:
  {{- range . }}
  - name: {{ .name }}
    image: {{ include "goatq.image" $root }}
    imagePullPolicy: {{ $values.image.pullPolicy }}
    {{- $args := concat (splitList " " .command) (list (print "--wait=" $values.provisioning.waitTimeout)) .args }}
    {{- /* Kubernetes would expand $(NAME). */}}
    args: {{ toJson $args | replace "$" "$$" }}
    env:
      {{- include "goatq.adminEnv" (list $root "") | nindent 6 }}
      {{- with .user }}
      - { name: PASSWORD_USER, valueFrom: {{ include "goatq.passwordSource" . }} }
      {{- end }}
      {{- with (.store).extraEnvVars }}{{ toYaml . | nindent 6 }}{{ end }}
    {{- with (.store).existingSecret }}
    envFrom: [{ secretRef: { name: {{ quote . }} } }]
    {{- end }}
    terminationMessagePolicy: FallbackToLogsOnError
    resources: {{ toJson $values.provisioning.resources }}
    securityContext: {{ toJson $values.containerSecurityContext }}
    volumeMounts:
      - { name: chart, mountPath: /etc/goatq-chart, readOnly: true }
      {{- if (.store).existingClaim }}
      - { name: backup, mountPath: /backup }
      {{- end }}
      {{- if $tls }}
      - { name: tls, mountPath: /etc/goatq-tls, readOnly: true }
      {{- end }}
  {{- end }}
{{- end }}
{{- end }}
volumes:
  - { name: chart, configMap: { name: {{ $values.plan.name }}-chart } }
  {{- with ((first $steps).store).existingClaim }}
  - { name: backup, persistentVolumeClaim: { claimName: {{ quote . }} } }
  {{- end }}
  {{- if $tls }}
  - { name: tls, secret: { secretName: {{ quote $values.plan.tlsSecret }} } }
  {{- end }}
{{- end }}

{{/* Takes root, name, hook and steps. A failed Job stays, with its logs, until the hook runs again. */}}
{{- define "goatq.hook" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "goatq.shortName" .root }}-{{ .name }}
  labels: {{- include "goatq.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec: {{- include "goatq.adminJobSpec" . | nindent 2 }}
{{- end }}

{{/* Takes root and steps. */}}
{{- define "goatq.adminJobSpec" -}}
backoffLimit: 2
template:
  metadata:
    labels:
      {{- include "goatq.adminSelector" .root | nindent 6 }}
      {{- with .root.Values.provisioning.podLabels }}{{ toYaml . | nindent 6 }}{{ end }}
    {{- with .root.Values.provisioning.podAnnotations }}
    annotations: {{- toYaml . | nindent 6 }}
    {{- end }}
  spec: {{- include "goatq.adminPodSpec" (list .root .steps) | nindent 4 }}
{{- end }}
