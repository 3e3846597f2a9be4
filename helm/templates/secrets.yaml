{{- /* Both Secrets outlive an uninstall, as the volumes do. */}}
{{- include "goatq.plan" . }}
{{- $plan := .Values.plan }}
{{- with $plan.generatedId }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $plan.name }}-kraft
  labels: {{- include "goatq.labels" $ | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
immutable: true
data:
  cluster-id: {{ b64enc . | quote }}
{{- end }}
{{- if and $plan.saslSecret (not .Values.sasl.existingSecret) }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace $plan.saslSecret).data | default dict }}
{{- $given := dict "inter-broker-password" (.Values.sasl.interbroker.password | default "") }}
{{- $passwords := .Values.sasl.client.passwords | default list }}
{{- if kindIs "string" $passwords }}{{ $passwords = splitList "," $passwords }}{{ end }}
{{- range $n, $user := .Values.sasl.client.users }}
  {{- $_ := set $given (print "password-" $user) (and (lt $n (len $passwords)) (index $passwords $n) | default "") }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $plan.saslSecret }}
  labels: {{- include "goatq.labels" . | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
data:
  {{- range $key, $password := $given }}
  {{- $old := get $stored $key | b64dec }}
  {{- $isNode := eq $key "inter-broker-password" }}
  {{- if and (or $isNode $plan.plain) (regexMatch `["\\\r\n]` $password) }}
    {{- fail (printf "%s goes into a JAAS entry, so it cannot contain a double quote, backslash or line break" $key) }}
  {{- end }}
  {{- if and $isNode $old $password (ne $old $password) }}
    {{- include "goatq.requireStopped" (list $ "sasl.interbroker.password") }}
  {{- end }}
  {{ $key }}: {{ coalesce $password $old (randAlphaNum 32) | b64enc | quote }}
  {{- end }}
{{- end }}
