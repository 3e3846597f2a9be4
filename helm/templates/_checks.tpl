{{/* Rejects combinations of values that would cause a crash loop or leave the cluster open. */}}
{{- define "goatq.checkValues" -}}
{{- $plan := .Values.plan }}
{{- $protocol := (ternary $plan.nodeListener $plan.oldListener (eq $plan.step "close")).protocol }}
{{- if not $plan.brokers }}
  {{- fail "controller.controllerOnly needs a broker.replicaCount of at least 1" }}
{{- end }}
{{- range $role, $pool := $plan.pools }}
  {{- if and $plan.clustered $pool.ids (not $pool.values.persistence.enabled) }}
    {{- fail (printf "several nodes need %s.persistence: a restarted pod would lose its data" $role) }}
  {{- end }}
  {{- if and $pool.ids $pool.values.journal.enabled (not $pool.values.persistence.enabled) }}
    {{- fail (printf "%s.journal needs %s.persistence: a journal is of no use without its data" $role $role) }}
  {{- end }}
{{- end }}
{{- range $key, $value := dict "controlled.shutdown.max.wait.ms" "maxWaitSeconds" "controlled.shutdown.dns.cache.ms" "dnsCacheSeconds" }}
  {{- if hasKey ($.Values.config | default dict) $key }}
    {{- fail (printf "set rollingRestart.%s instead of config %s; the pods' grace period depends on it" $value $key) }}
  {{- end }}
{{- end }}
{{- with .Values.rollingRestart }}
  {{- if and .maxWaitSeconds (lt (int .maxWaitSeconds) (int .dnsCacheSeconds)) }}
    {{- fail "rollingRestart.maxWaitSeconds must be 0 or at least dnsCacheSeconds; otherwise brokers stop before their turn" }}
  {{- end }}
{{- end }}
{{- range $role, $pool := $plan.pools }}
  {{- range $probe := list "startupProbe" "livenessProbe" }}
    {{- if gt (dig $probe "successThreshold" 1 $pool.values | int) 1 }}
      {{- fail (printf "Kubernetes requires %s.%s.successThreshold to be 1" $role $probe) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and $plan.pools.broker.ids .Values.existingConfigmap (not .Values.broker.existingConfigmap) }}
  {{- fail "existingConfigmap configures only the controllers; set broker.existingConfigmap too" }}
{{- end }}
{{- if and (or .Values.controller.autoJoin $plan.step) (or .Values.existingConfigmap .Values.broker.existingConfigmap) }}
  {{- fail "controller.autoJoin and listenerMigration change the chart's config file, which existingConfigmap replaces" }}
{{- end }}
{{- if and $plan.clustered $plan.listeners.controller (ne $plan.listeners.controller.protocol $protocol) }}
  {{- fail (printf "listeners.controller.protocol is %s, but brokers connect to each other with %s; give it and listeners.interbroker.protocol the same value" $plan.listeners.controller.protocol $protocol) }}
{{- end }}
{{- $taken := list (toString .Values.http.port) }}
{{- range $key, $listener := $plan.listeners }}
  {{- range list .name (toString .containerPort) }}
    {{- if has . $taken }}{{ fail (printf "listeners.%s uses %s, which another listener or http.port has too" $key .) }}{{ end }}
    {{- $taken = append $taken . }}
  {{- end }}
  {{- if and (has .sslClientAuth (list "required" "requested")) (not (hasSuffix "SSL" .protocol)) }}
    {{- fail (printf "listeners.%s.sslClientAuth needs the protocol SSL or SASL_SSL" $key) }}
  {{- end }}
{{- end }}
{{- $taken = append $taken (toString .Values.service.ports.client) }}
{{- range $key, $api := pick .Values "schemaRegistry" "sqs" }}
  {{- if .enabled }}
    {{- $port := toString .port }}
    {{- if has $port $taken }}
      {{- fail (printf "%s.port is %s, which a listener, another API, http.port or service.ports.client has too" $key $port) }}
    {{- end }}
    {{- $taken = append $taken $port }}
  {{- end }}
{{- end }}
{{- /* HTTP logins follow a client listener with SASL, and otherwise that of the nodes. */}}
{{- $logins := list }}
{{- range pick $plan.listeners "client" "external" }}
  {{- if hasPrefix "SASL" .protocol }}{{ $logins = append $logins .protocol }}{{ end }}
{{- end }}
{{- $settings := omit .Values "plan" | toJson }}
{{- $takesLogins := or .Values.console.enabled .Values.schemaRegistry.enabled (regexMatch `http\.authentication\.enable\W+true` $settings) }}
{{- $hasChosen := or .Values.http.tls .Values.http.tlsProxy .Values.existingConfigmap (regexMatch `http\.ssl\.(proxy\.)?enable\W+true` $settings) }}
{{- if and $takesLogins (not $hasChosen) (has "SASL_SSL" ($logins | default (list $protocol))) }}
  {{- fail "beside SASL_SSL, the console, the schema registry and protected metrics take passwords only over TLS; set http.tls=true and give their clients https URLs, or set http.tlsProxy=true if a proxy ends TLS" }}
{{- end }}
{{- if and .Values.networkPolicy.enabled .Values.metrics.serviceMonitor.enabled (not .Values.networkPolicy.metricsNamespaceLabels) }}
  {{- /* The user's own settings can turn the console on, or choose another listener for its logins. */}}
  {{- $mayHaveConsole := or .Values.console.enabled .Values.existingConfigmap (regexMatch `(?i)console[._]enable\b` $settings) }}
  {{- $client := $plan.listeners.client }}
  {{- $authenticates := or (hasPrefix "SASL" $client.protocol) (eq (toString $client.sslClientAuth) "required") }}
  {{- $hasLogin := and $authenticates (not .Values.existingConfigmap) (not (regexMatch `(?i)http[._]login[._]listener` $settings)) }}
  {{- if and $mayHaveConsole (not $hasLogin) }}
    {{- fail "metrics.serviceMonitor would open a console without a login to every namespace; set networkPolicy.metricsNamespaceLabels to the labels of Prometheus's namespace" }}
  {{- end }}
{{- end }}
{{- if and $plan.tlsSecret (not (or .Values.tls.existingSecret .Values.tls.autoGenerated.enabled)) }}
  {{- fail "TLS needs tls.existingSecret or tls.autoGenerated.enabled" }}
{{- end }}
{{- range $plan.users }}
  {{- if eq .name $.Values.sasl.interbroker.user }}{{ fail (printf "%s is the nodes' own user; give clients another name" .name) }}{{ end }}
{{- end }}
{{- if .Values.authorization.enabled }}
  {{- if eq $protocol "PLAINTEXT" }}
    {{- fail "authorization.enabled needs nodes that authenticate; set listeners.interbroker.protocol to SASL_SSL, SASL_PLAINTEXT or SSL, or complete listenerMigration" }}
  {{- else if and (has "SSL" (list $protocol (and $plan.step .Values.listenerMigration.protocol))) .Values.tls.existingSecret (not .Values.authorization.superUsers) }}
    {{- fail "add the subject of the certificate in tls.existingSecret to authorization.superUsers, such as User:CN=goatq" }}
  {{- end }}
{{- else if and .Values.provisioning.enabled .Values.provisioning.acls }}
  {{- fail "provisioning.acls needs authorization.enabled" }}
{{- end }}
{{- end }}

{{/* Takes the root and a listener. Prints the settings that all nodes that use it must share. */}}
{{- define "goatq.nodeSecurity" -}}
{{- $sasl := (first .).Values.sasl }}
{{- with last . }}
  {{- .protocol }}
  {{- if .forNodes }} on {{ .name }}{{ end }}
  {{- if hasPrefix "SASL" .protocol }} with {{ $sasl.interBrokerMechanism }} as {{ $sasl.interbroker.user }}{{ end }}
{{- end }}
{{- end }}

{{/* The same for the listeners of listenerMigration. */}}
{{- define "goatq.migrationTarget" -}}
{{- $brokers := get .Values.plan.listeners "interbroker-new" }}
{{- $controllers := get .Values.plan.listeners "controller-new" }}
{{- include "goatq.nodeSecurity" (list . $brokers) }} (port {{ $brokers.containerPort }}, and {{ $controllers.name }} on {{ $controllers.containerPort }})
{{- end }}

{{/* Takes the root and a description of a step. Fails unless every pod runs the previous step and is ready. */}}
{{- define "goatq.requireRolledOut" -}}
{{- range (first .).Values.plan.pools }}
{{- with .installed }}
  {{- $isCurrent := eq (int .metadata.generation) (dig "status" "observedGeneration" 0 . | int) }}
  {{- $done := min (dig "status" "updatedReplicas" 0 .) (dig "status" "readyReplicas" 0 .) }}
  {{- if or (not $isCurrent) (lt $done (int64 .spec.replicas)) }}
    {{- fail (printf "%s must wait until every pod is updated and ready: kubectl rollout status -n %s statefulset/%s" (last $) (first $).Release.Namespace .metadata.name) }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root and a description of a change. Fails if nodes are running that a changed node could not join. */}}
{{- define "goatq.requireStopped" -}}
{{- $root := first . }}
{{- $running := 0 }}
{{- range $root.Values.plan.pools }}{{ $running = add $running (dig "spec" "replicas" 0 .installed) }}{{ end }}
{{- if gt $running 1 }}
  {{- fail (printf "a rolling restart cannot change %s. Stop the nodes first: kubectl scale statefulset -n %s -l app.kubernetes.io/name=%s,app.kubernetes.io/instance=%s --replicas=0" (last .) $root.Release.Namespace $root.Chart.Name $root.Release.Name) }}
{{- end }}
{{- end }}

{{/* Rejects changes that the installed cluster would not survive. */}}
{{- define "goatq.checkUpgrade" -}}
{{- $pools := .Values.plan.pools }}
{{- with $pools.controller.installed }}
  {{- $annotations := .metadata.annotations | default dict }}
  {{- include "goatq.checkVoters" (list $ (int (dig "goatq/nodes" .spec.replicas $annotations)) $annotations) }}
  {{- if ne (dig "goatq/brokers" "true" $annotations) (toString $pools.controller.isBroker) }}
    {{- fail "controller.controllerOnly cannot change after installation; to keep partitions off the controllers, run `goatq cluster drain` for them" }}
  {{- end }}
  {{- include "goatq.checkNodeListeners" (list $ $annotations) }}
{{- else }}
  {{- $hasData := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" .Values.plan.name) }}
  {{- if and .Values.controller.autoJoin .Values.plan.live (not $hasData) }}
    {{- fail "controller.autoJoin cannot form a new cluster; install without it" }}
  {{- end }}
{{- end }}
{{- include "goatq.checkVolumes" . }}
{{- with $pools.broker.installed }}
  {{- if ne (int .spec.ordinals.start) (int $.Values.broker.minId) }}
    {{- fail (printf "broker.minId cannot change from %v while the pool has brokers" .spec.ordinals.start) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes the root, and the number and the annotations of the installed controllers. */}}
{{- define "goatq.checkVoters" -}}
{{- $root := first . }}
{{- $before := index . 1 }}
{{- $after := len $root.Values.plan.pools.controller.ids }}
{{- $couldJoin := hasKey (last .) "goatq/auto-join" }}
{{- if lt $after $before }}
  {{- fail (printf "controller.replicaCount cannot change from %d to %d; change broker.replicaCount to shrink the cluster" $before $after) }}
{{- else if and $before (gt $after $before) }}
  {{- if not (and $couldJoin $root.Values.controller.autoJoin) }}
    {{- fail (printf "controller.replicaCount cannot change from %d to %d yet. Set controller.autoJoin=true in an upgrade of its own, and keep it in this one" $before $after) }}
  {{- end }}
  {{- include "goatq.requireRolledOut" (list $root "raising controller.replicaCount") }}
{{- else if and $couldJoin (not $root.Values.controller.autoJoin) (gt $after 1) }}
  {{- /* A node refuses a list of voters most of which have no vote yet. */}}
  {{- include "goatq.requireRolledOut" (list $root "turning controller.autoJoin off") }}
{{- end }}
{{- end }}

{{/* Takes the root and the installed annotations. During a roll, old and new pods must reach each other. */}}
{{- define "goatq.checkNodeListeners" -}}
{{- $root := first . }}
{{- $plan := $root.Values.plan }}
{{- $was := get (last .) "goatq/migration-step" }}
{{- $order := dict "" 0 "open" 1 "use" 2 "close" 3 }}
{{- $distance := sub (get $order $plan.step) (get $order $was) }}
{{- if or (gt $distance 1) (lt $distance -1) }}
  {{- include "goatq.requireStopped" (list $root (printf "listenerMigration.step from %q to %q; take the steps open, use and close one at a time" $was $plan.step)) }}
{{- else if or (and (eq $distance 1) $was) (and (eq $distance -1) (ne $was "close")) }}
  {{- /* Opening listeners is always safe. */}}
  {{- include "goatq.requireRolledOut" (list $root (printf "listenerMigration.step=%q" $plan.step)) }}
{{- end }}
{{- $old := dig "goatq/node-security" "PLAINTEXT" (last .) }}
{{- $new := include "goatq.nodeSecurity" (list $root $plan.oldListener) }}
{{- if and (ne $old $new) (ne $was "close") (ne $plan.step "close") }}
  {{- include "goatq.requireStopped" (list $root (printf "traffic between nodes from %s to %s, except through listenerMigration" $old $new)) }}
{{- end }}
{{- if and $was $plan.step }}
  {{- $old = get (last .) "goatq/migration-target" }}
  {{- $new = include "goatq.migrationTarget" $root }}
  {{- if ne $old $new }}{{ include "goatq.requireStopped" (list $root (printf "listenerMigration from %s to %s" $old $new)) }}{{ end }}
{{- end }}
{{- end }}
