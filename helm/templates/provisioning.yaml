{{- include "goatq.plan" . }}
{{- $options := .Values.provisioning }}
{{- $steps := list }}
{{- range $n, $user := .Values.plan.users }}
  {{- $args := list "--update" "--password-env=PASSWORD_USER" "--" .name }}
  {{- $steps = append $steps (dict "name" (print "user-" $n) "command" "user create" "args" $args "user" $user) }}
{{- end }}
{{- /* The metadata has a copy of the nodes' credentials, which must not outlive a change of password. */}}
{{- if and (hasPrefix "SASL" .Values.plan.nodeListener.protocol) (hasPrefix "SCRAM" .Values.sasl.interBrokerMechanism) }}
  {{- $args := list "--update" "--password-env=PASSWORD_NODE" "--" .Values.sasl.interbroker.user }}
  {{- $steps = append $steps (dict "name" "node-user" "command" "user create" "args" $args) }}
{{- end }}
{{- if $options.enabled }}
  {{- /* Topics with the same settings share a step. */}}
  {{- $topics := dict }}
  {{- range $options.topics }}
    {{- $args := list "--update" }}
    {{- with .partitions | default $options.numPartitions }}{{ $args = append $args (print "--partitions=" (int .)) }}{{ end }}
    {{- with .replicationFactor | default $options.replicationFactor }}{{ $args = append $args (print "--replication-factor=" (int .)) }}{{ end }}
    {{- range $key, $value := .config }}{{ $args = append $args (printf "--config=%s=%s" $key (include "goatq.value" $value)) }}{{ end }}
    {{- $_ := set $topics (toJson $args) (append (get $topics (toJson $args) | default (append $args "--")) .name) }}
  {{- end }}
  {{- range $n, $key := keys $topics | sortAlpha }}
    {{- $steps = append $steps (dict "name" (print "topics-" $n) "command" "topic create" "args" (get $topics $key)) }}
  {{- end }}
  {{- range $n, $acl := $options.acls }}
    {{- if not (or .topics .groups .transactionalIds .cluster) }}
      {{- fail (printf "provisioning.acls[%d] needs topics, groups, transactionalIds or cluster" $n) }}
    {{- end }}
    {{- $args := list (printf "--%s-principal=%s" (.permission | default "allow") .principal) }}
    {{- $args = append $args (print "--resource-pattern-type=" (.patternType | default "literal")) }}
    {{- range $flag, $items := dict "operation" .operations "topic" .topics "group" .groups "transactional-id" .transactionalIds "host" .hosts }}
      {{- range $items }}{{ $args = append $args (printf "--%s=%s" $flag .) }}{{ end }}
    {{- end }}
    {{- if .cluster }}{{ $args = append $args "--cluster" }}{{ end }}
    {{- $steps = append $steps (dict "name" (print "acl-" $n) "command" "acl create" "args" $args) }}
  {{- end }}
{{- end }}
{{- with $steps }}
  {{- $wait := dict "name" "wait" "command" "cluster wait" "args" (list (print "--brokers=" $.Values.plan.brokers)) }}
  {{- include "goatq.hook" (dict "root" $ "name" "provisioning" "hook" "post-install,post-upgrade" "steps" (prepend . $wait)) }}
{{- end }}
