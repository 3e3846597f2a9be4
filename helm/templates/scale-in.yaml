{{- /* Helm removes the pods between these two hooks, and only if the first succeeds. */}}
{{- include "goatq.plan" . }}
{{- $pool := .Values.plan.pools.broker }}
{{- $before := max (dig "spec" "replicas" 0 $pool.installed) (dig "metadata" "annotations" "goatq/nodes" 0 $pool.installed) }}
{{- $mode := .Values.broker.drain.hook }}
{{- if or (eq $mode "always") (and (eq $mode "auto") (gt $before (len $pool.ids))) }}
{{- $args := list (printf "--from-id=%d" (add .Values.broker.minId (len $pool.ids))) "--yes" }}
{{- range $name, $when := dict "drain" "pre" "unregister" "post" }}
  {{- $hook := print $when "-upgrade" (ternary (printf ",%s-rollback" $when) "" (eq $mode "always")) }}
  {{- $step := dict "name" $name "command" (print "cluster " $name) "args" $args }}
  {{- include "goatq.hook" (dict "root" $ "name" $name "hook" $hook "steps" (list $step)) }}
{{- end }}
{{- end }}
