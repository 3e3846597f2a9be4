{{/* Prints a value. YAML numbers are floats, which Go prints in scientific notation. */}}
{{- define "goatq.value" -}}
{{- if and (kindIs "float64" .) (eq (floor .) .) }}{{ int64 . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* Takes the root and a pool. Prints the pool's config file, in which the user's configs replace the chart's. */}}
{{- define "goatq.properties" -}}
{{- $root := first . }}
{{- $pool := last . }}
{{- $config := dict }}
{{- range include "goatq.chartProperties" . | splitList "\n" | compact }}
  {{- $pair := splitn "=" 2 . }}
  {{- $_ := set $config $pair._0 $pair._1 }}
{{- end }}
{{- $separators := dict "config.providers" "," "super.users" ";" }}
{{- range list $root.Values.config $pool.values.config }}
  {{- range $key, $value := . }}
    {{- $separator := get $separators $key }}
    {{- if and $separator (hasKey $config $key) }}
      {{- $value = print (get $config $key) $separator $value | splitList $separator | compact | uniq | join $separator }}
    {{- end }}
    {{- $_ := set $config $key $value }}
  {{- end }}
{{- end }}
{{- range $key, $value := $config }}
{{ $key }}={{ include "goatq.value" $value }}
{{- end }}
{{- end }}

{{- define "goatq.chartProperties" -}}
{{- $values := (first .).Values }}
{{- $pool := last . }}
{{- $plan := $values.plan }}
{{- $bound := list }}
{{- range ternary $pool.listeners (omit $pool.listeners "controller" "controller-new") $plan.clustered }}
  {{- $bound = append $bound (printf "%s://0.0.0.0:%v" .name .containerPort) }}
{{- end }}
{{- $protocols := list }}
{{- range $plan.listeners }}{{ $protocols = append $protocols (print .name ":" .protocol) }}{{ end }}
{{- $quorumNames := list }}
{{- range $plan.quorumListeners }}{{ $quorumNames = append $quorumNames .name }}{{ end }}
process.roles={{ if and $pool.isBroker (ne $pool.role "broker") }}broker,{{ end }}{{ $pool.role }}
log.dirs=/var/lib/goatq/data
http.listener=0.0.0.0:{{ $values.http.port }}
listeners={{ join "," $bound }}
listener.security.protocol.map={{ join "," $protocols }}
controller.listener.names={{ join "," $quorumNames }}
inter.broker.listener.name={{ $plan.nodeListener.name }}
allow.insecure.listeners={{ $values.allowInsecureListeners }}
{{- with $values.clusterId | default $plan.generatedId }}
cluster.id={{ . }}
{{- end }}
{{- if $plan.clustered }}{{ include "goatq.quorumProperties" . }}{{ end }}
{{- /* With bootstrap servers, a node cannot derive these defaults from the number of voters. */}}
{{- if or $plan.replicated $values.controller.controllerOnly $values.controller.autoJoin }}
  {{- range list "default" "offsets.topic" "transaction.state.log" "share.coordinator.state.topic" }}
{{ . }}.replication.factor={{ min 3 $plan.brokers }}
  {{- end }}
{{- end }}
{{- if $plan.replicated }}
min.insync.replicas=2
{{- end }}
{{- if and $values.console.enabled $pool.isBroker }}
console.enable=true
{{- end }}
{{- if and $values.schemaRegistry.enabled $pool.isBroker }}
schema.registry.listener=0.0.0.0:{{ $values.schemaRegistry.port }}
{{- end }}
{{- if and $values.sqs.enabled $pool.isBroker }}
sqs.listener=0.0.0.0:{{ $values.sqs.port }}
{{- end }}
{{- if $values.http.tls }}
http.ssl.enable=true
{{- end }}
{{- if $values.http.tlsProxy }}
http.ssl.proxy.enable=true
{{- end }}
{{- if or $plan.saslSecret $pool.external }}{{ include "goatq.providerProperties" . }}{{ end }}
{{- if $plan.tlsSecret }}{{ include "goatq.tlsProperties" . }}{{ end }}
{{- include "goatq.loginProperties" $values }}
{{- end }}

{{/* Only a list of voters can form a cluster, and only bootstrap servers let the voters change. */}}
{{- define "goatq.quorumProperties" -}}
{{- $plan := (first .).Values.plan }}
{{- $servers := list }}
{{- $voters := list }}
{{- range $plan.pools.controller.ids }}
  {{- $address := printf "%s-%d.%s:%v" $plan.name . $plan.domain (first $plan.quorumListeners).containerPort }}
  {{- $servers = append $servers $address }}
  {{- $voters = append $voters (printf "%d@%s" . $address) }}
{{- end }}
{{- if (first .).Values.controller.autoJoin }}
controller.quorum.bootstrap.servers={{ join "," $servers }}
  {{- if eq (last .).role "controller" }}
controller.quorum.auto.join.enable=true
  {{- end }}
{{- else }}
controller.quorum.voters={{ join "," $voters }}
{{- end }}
{{- end }}

{{- define "goatq.providerProperties" }}
config.providers=chartenv,chartfile
config.providers.chartenv.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.chartenv.param.allowlist.pattern=PASSWORD_.*
config.providers.chartfile.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.chartfile.param.allowed.paths=/etc/goatq-chart
{{- end }}

{{- define "goatq.tlsProperties" }}
ssl.certificate.location=/etc/goatq-tls/tls.crt
ssl.key.location=/etc/goatq-tls/tls.key
ssl.truststore.location=/etc/goatq-tls/ca.crt
{{- end }}

{{/* Takes the values. Prints who may log in on each listener, and the super users. */}}
{{- define "goatq.loginProperties" -}}
{{- $mechanism := .sasl.interBrokerMechanism }}
{{- $plain := "org.apache.kafka.common.security.plain.PlainLoginModule required" }}
{{- $module := ternary $plain "org.apache.kafka.common.security.scram.ScramLoginModule required" (eq $mechanism "PLAIN") }}
{{- $nodesShowCertificates := false }}
{{- range .plan.listeners }}
  {{- if and .forNodes (eq .protocol "SSL") }}{{ $nodesShowCertificates = true }}{{ end }}
  {{- $prefix := print "listener.name." (lower .name) }}
  {{- if and (hasSuffix "SSL" .protocol) .sslClientAuth }}
{{ $prefix }}.ssl.client.auth={{ .sslClientAuth }}
  {{- end }}
  {{- if and (hasPrefix "SASL" .protocol) .forNodes }}
{{ $prefix }}.sasl.enabled.mechanisms={{ $mechanism }}
{{ $prefix }}.{{ lower $mechanism }}.sasl.jaas.config={{ $module }} username="{{ $.sasl.interbroker.user }}" password="${chartenv:PASSWORD_NODE}"
    {{- /* A node accepts its own login only on the listeners that it uses, which differ from pod to pod in a migration. */}}
    {{- if and $.plan.step (eq $mechanism "PLAIN") }} "user_{{ $.sasl.interbroker.user }}"="${chartenv:PASSWORD_NODE}"{{ end }};
  {{- else if hasPrefix "SASL" .protocol }}
{{ $prefix }}.sasl.enabled.mechanisms={{ upper $.sasl.enabledMechanisms }}
    {{- if $.plan.plain }}
{{ $prefix }}.plain.sasl.jaas.config={{ $plain }}
      {{- range $n, $user := $.plan.users }} "user_{{ .name }}"="${chartenv:PASSWORD_{{ $n }}}"{{ end }};
    {{- end }}
  {{- end }}
{{- end }}
{{- $superUsers := .authorization.superUsers | default list }}
{{- if .plan.nodesLogIn }}
  {{- $superUsers = prepend $superUsers (print "User:" .sasl.interbroker.user) }}
sasl.mechanism.inter.broker.protocol={{ $mechanism }}
sasl.mechanism.controller.protocol={{ $mechanism }}
{{- end }}
{{- if and $nodesShowCertificates (not .tls.existingSecret) }}
  {{- $superUsers = prepend $superUsers (print "User:CN=" .plan.name) }}
{{- end }}
{{- if .authorization.enabled }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users={{ join ";" $superUsers | replace "\\" "\\\\" }}
{{- end }}
{{- end }}

{{/* The client config of goatq commands in hooks and in `kubectl exec`. */}}
{{- define "goatq.adminProperties" -}}
{{- $protocol := .Values.plan.nodeListener.protocol -}}
security.protocol={{ $protocol }}
{{- if hasSuffix "SSL" $protocol }}{{ include "goatq.tlsProperties" . }}{{ end }}
{{- if hasPrefix "SASL" $protocol }}{{ include "goatq.providerProperties" . }}
sasl.mechanism={{ .Values.sasl.interBrokerMechanism }}
sasl.username={{ .Values.sasl.interbroker.user }}
sasl.password=${chartenv:PASSWORD_NODE}
{{- end }}
{{- end }}

{{/* Takes the root and a pool. Kubernetes replaces $(...), then the node looks up its external address. */}}
{{- define "goatq.advertisedListeners" -}}
{{- $pool := last . }}
{{- $entries := list }}
{{- range omit $pool.listeners "external" }}
  {{- if or (not .forQuorum) (first $).Values.controller.autoJoin }}
    {{- $entries = append $entries (printf "%s://$(POD_NAME).%s:%v" .name (first $).Values.plan.domain .containerPort) }}
  {{- end }}
{{- end }}
{{- with $pool.external }}
  {{- $entry := "${chartfile:/etc/goatq-chart/external.properties:$(POD_INDEX).%s}" }}
  {{- $host := ternary "$(HOST_IP)" (printf $entry "host") (empty (first .).host) }}
  {{- $entries = append $entries (printf "%s://%s:%s" $pool.listeners.external.name $host (printf $entry "port")) }}
{{- end }}
{{- join "," $entries }}
{{- end }}
