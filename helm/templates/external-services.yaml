{{- include "goatq.plan" . }}
{{- range $role, $pool := .Values.plan.pools }}
{{- if $pool.external }}
{{- $service := (get $.Values.externalAccess $role).service }}
{{- $balanced := eq $service.type "LoadBalancer" }}
{{- range $n, $id := $pool.ids }}
{{- $own := dict }}
{{- range $key, $list := pick $service "nodePorts" "loadBalancerIPs" "loadBalancerAnnotations" }}
  {{- if lt $n (len $list) }}{{ $_ := set $own $key (index $list $n) }}{{ end }}
{{- end }}
{{- $annotations := merge dict ($own.loadBalancerAnnotations | default dict) ($service.annotations | default dict) }}
{{- if $pool.namedAfterPods }}
  {{- $annotations = merge $annotations (dict "external-dns.alpha.kubernetes.io/hostname" (index $pool.external $n).host) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "goatq.shortName" $ }}-{{ $id }}-external
  labels: {{- include "goatq.labels" $ | nindent 4 }}
  {{- with $annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  # A broker leads some partitions while it still catches up on others.
  publishNotReadyAddresses: true
  {{- with $service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- if $balanced }}
  {{- range $key, $value := set (pick $service "loadBalancerClass" "loadBalancerSourceRanges") "loadBalancerIP" $own.loadBalancerIPs }}
  {{- if $value }}{{ dict $key $value | toYaml | nindent 2 }}{{ end }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "goatq.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pool.name }}-{{ $id }}
  ports:
    - name: external
      port: {{ $service.ports.external }}
      targetPort: external
      {{- with $own.nodePorts }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
