{{/*
Works out, once per render, what follows from the values and from the installed release, and stores it in .Values.plan:

  name, domain    the prefix of object names; the DNS domain of the pods
  live            whether Helm can read the cluster, which `helm template` cannot
  pools           controller and broker: role, name, values, ids, isBroker, listeners, installed (StatefulSet), external
  brokers         the number of nodes with the broker role
  clustered       whether there is more than one node, or one that others may join
  step            of listenerMigration
  listeners       by port name, each with port (that name), protocol, forNodes and forQuorum
  nodeListener    the listener that brokers and hooks connect to
  quorumListeners the controllers' listeners; nodes connect to the first
  oldListener     the nodeListener without listenerMigration
  nodesLogIn      whether a listener for nodes has SASL
  tlsSecret       set if anything uses TLS
  saslSecret      set if anything uses SASL; then also users (name, existingSecret, key) and plain (PLAIN is enabled)
  generatedId     the cluster id, if the chart manages it
  replicated      whether topics default to three replicas, two of them in sync
*/}}
{{- define "goatq.plan" -}}
{{- if not .Values.plan }}
  {{- include "goatq.fillDefaults" (list .Values (.Files.Get "files/added-defaults.yaml" | fromYaml)) }}
  {{- $name := include "goatq.name" . }}
  {{- $plan := dict "name" $name "domain" (printf "%s-headless.%s.svc" $name .Release.Namespace) }}
  {{- $_ := set $plan "live" (not (empty (lookup "apps/v1" "StatefulSet" .Release.Namespace ""))) }}
  {{- $_ = set .Values "plan" $plan }}
  {{- range list "pools" "listeners" "external" "security" "history" }}{{ include (print "goatq.plan." .) $ }}{{ end }}
  {{- include "goatq.checkValues" . }}
  {{- include "goatq.checkUpgrade" . }}
{{- end }}
{{- end }}

{{/* Adds the keys of the second map that the first lacks. Unlike `merge`, it keeps false and empty values. */}}
{{- define "goatq.fillDefaults" -}}
{{- $values := first . }}
{{- range $key, $default := last . }}
  {{- if kindIs "invalid" (index $values $key) }}
    {{- $_ := set $values $key $default }}
  {{- else if and (kindIs "map" $default) (ne $key "resources") }}
    {{- include "goatq.fillDefaults" (list (get $values $key) $default) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "goatq.plan.pools" -}}
{{- $plan := .Values.plan }}
{{- $controller := dict "name" $plan.name "isBroker" (not .Values.controller.controllerOnly) }}
{{- $broker := dict "name" (printf "%s-broker" (include "goatq.shortName" .)) "isBroker" true }}
{{- $_ := set $controller "existingConfigmap" .Values.existingConfigmap }}
{{- $_ = set $broker "existingConfigmap" .Values.broker.existingConfigmap }}
{{- $_ = set $plan "pools" (dict "controller" $controller "broker" $broker) }}
{{- range $role, $pool := $plan.pools }}
  {{- $values := get $.Values $role }}
  {{- $_ = set $pool "role" $role }}
  {{- $_ = set $pool "values" $values }}
  {{- $_ = set $pool "ids" (untilStep (int $values.minId) (add $values.minId $values.replicaCount | int) 1) }}
  {{- $_ = set $pool "installed" (lookup "apps/v1" "StatefulSet" $.Release.Namespace $pool.name) }}
  {{- range list "extraEnvVars" "extraVolumes" "extraVolumeMounts" }}
    {{- $_ = set $pool . (concat (get $.Values . | default list) (get $values . | default list)) }}
  {{- end }}
  {{- if $pool.isBroker }}{{ $_ = set $plan "brokers" (add $plan.brokers (len $pool.ids)) }}{{ end }}
{{- end }}
{{- $_ = set $plan "clustered" (or .Values.controller.autoJoin (gt (add (len $controller.ids) (len $broker.ids)) 1)) }}
{{- end }}

{{- define "goatq.plan.listeners" -}}
{{- $plan := .Values.plan }}
{{- $all := deepCopy .Values.listeners }}
{{- $protocol := $all.interbroker.protocol | default $all.client.protocol }}
{{- /* Plaintext nodes reach each other on the client listener. Another port would part them during an upgrade. */}}
{{- if and (eq $protocol "PLAINTEXT") (not $all.interbroker.protocol) }}{{ $all = omit $all "interbroker" }}{{ end }}
{{- if not .Values.externalAccess.enabled }}{{ $all = omit $all "external" }}{{ end }}
{{- $_ := set $plan "oldListener" ($all.interbroker | default $all.client) }}
{{- $migration := deepCopy .Values.listenerMigration }}
{{- $_ = set $plan "step" ($migration.step | default "") }}
{{- if $plan.step }}
  {{- range $key, $listener := pick $migration "interbroker" "controller" }}
    {{- $_ = set $all (print $key "-new") (set $listener "protocol" $migration.protocol) }}
  {{- end }}
{{- end }}
{{- range $key, $listener := $all }}
  {{- $_ = set . "port" $key }}
  {{- $_ = set . "forQuorum" (hasPrefix "controller" $key) }}
  {{- if or .forQuorum (hasPrefix "interbroker" $key) }}
    {{- $_ = set . "protocol" (.protocol | default $protocol) }}
    {{- $_ = set . "forNodes" true }}
    {{- if eq .protocol "SSL" }}{{ $_ = set . "sslClientAuth" "required" }}{{ end }}
  {{- end }}
{{- end }}
{{- if eq $plan.step "close" }}{{ $all = omit $all "interbroker" "controller" }}{{ end }}
{{- $quorum := list $all.controller (get $all "controller-new") | compact }}
{{- $isMoved := has $plan.step (list "use" "close") }}
{{- $_ = set $plan "listeners" $all }}
{{- $_ = set $plan "nodeListener" (ternary (get $all "interbroker-new") $plan.oldListener $isMoved) }}
{{- $_ = set $plan "quorumListeners" (ternary (reverse $quorum) $quorum $isMoved) }}
{{- $_ = set $plan.pools.broker "listeners" (omit $all "controller" "controller-new") }}
{{- $_ = set $plan.pools.controller "listeners" (ternary $all (pick $all "controller" "controller-new") $plan.pools.controller.isBroker) }}
{{- end }}

{{/* Gives each pool a list of the external addresses in the values. An empty host is the Kubernetes node's address. */}}
{{- define "goatq.plan.external" -}}
{{- range $role, $pool := .Values.plan.pools }}
{{- if and $pool.ids $pool.listeners.external }}
  {{- $service := (get $.Values.externalAccess $role).service }}
  {{- $hosts := $service.loadBalancerNames | default $service.loadBalancerIPs }}
  {{- $addresses := list }}
  {{- if eq $service.type "NodePort" }}
    {{- range $service.nodePorts }}{{ $addresses = append $addresses (dict "host" ($service.domain | default "") "port" (int .)) }}{{ end }}
  {{- else }}
    {{- if and (not $hosts) $service.domain }}
      {{- $_ := set $pool "namedAfterPods" true }}
      {{- range $pool.ids }}{{ $hosts = append ($hosts | default list) (printf "%s-%d.%s" $pool.name . $service.domain) }}{{ end }}
    {{- end }}
    {{- range $hosts }}{{ $addresses = append $addresses (dict "host" . "port" (int $service.ports.external)) }}{{ end }}
  {{- end }}
  {{- if lt (len $addresses) (len $pool.ids) }}
    {{- $keys := ternary "nodePorts" "loadBalancerNames, loadBalancerIPs or domain" (eq $service.type "NodePort") }}
    {{- fail (printf "externalAccess.%s.service has %d addresses for %d pods; set %s" $role (len $addresses) (len $pool.ids) $keys) }}
  {{- end }}
  {{- $_ := set $pool "external" $addresses }}
{{- end }}
{{- end }}
{{- end }}

{{- define "goatq.plan.security" -}}
{{- $plan := .Values.plan }}
{{- $clientsLogIn := false }}
{{- range $plan.listeners }}
  {{- if or (hasSuffix "SSL" .protocol) $.Values.http.tls }}
    {{- $_ := set $plan "tlsSecret" ($.Values.tls.existingSecret | default (print $plan.name "-tls")) }}
  {{- end }}
  {{- if hasPrefix "SASL" .protocol }}
    {{- $_ := set $plan "saslSecret" ($.Values.sasl.existingSecret | default (print $plan.name "-user-passwords")) }}
    {{- if .forNodes }}{{ $_ = set $plan "nodesLogIn" true }}{{ else }}{{ $clientsLogIn = true }}{{ end }}
  {{- end }}
{{- end }}
{{- $users := and .Values.provisioning.enabled .Values.provisioning.users | default list }}
{{- if $clientsLogIn }}
  {{- range .Values.sasl.client.users }}
    {{- $users = append $users (dict "name" . "existingSecret" $plan.saslSecret "key" (print "password-" .)) }}
  {{- end }}
  {{- $_ := set $plan "plain" (contains "PLAIN" (upper .Values.sasl.enabledMechanisms)) }}
{{- end }}
{{- $_ := set $plan "users" $users }}
{{- end }}

{{/* What the first installation decides and later upgrades keep. */}}
{{- define "goatq.plan.history" -}}
{{- $plan := .Values.plan }}
{{- $installed := $plan.pools.controller.installed }}
{{- $wasReplicated := eq "true" (dig "metadata" "annotations" "goatq/replicated" "" $installed) }}
{{- if not $installed }}
  {{- /* A new release has no config files. One whose StatefulSet was deleted to change its claims must gain no defaults. */}}
  {{- $wasReplicated = true }}
  {{- range $plan.pools }}
    {{- with dig "data" "goatq.properties" "" (lookup "v1" "ConfigMap" $.Release.Namespace .name) }}
      {{- $wasReplicated = and $wasReplicated (contains "\nmin.insync.replicas=" .) (contains "\ndefault.replication.factor=" .) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $_ := set $plan "replicated" (and (ge $plan.brokers 3) $wasReplicated) }}

{{- $stored := dig "data" "cluster-id" "" (lookup "v1" "Secret" .Release.Namespace (print $plan.name "-kraft")) | b64dec }}
{{- $given := get (.Values.config | default dict) "cluster.id" | default .Values.clusterId }}
{{- $elsewhere := or .Values.existingKraftSecret .Values.existingConfigmap }}
{{- range $plan.pools.controller.extraEnvVars }}{{ if hasSuffix "CLUSTER_ID" .name }}{{ $elsewhere = true }}{{ end }}{{ end }}
{{- if or $given $elsewhere }}
  {{- if and $given $stored (ne $given $stored) }}
    {{- fail (printf "the cluster id cannot change from %s to %s; the volumes and the Secret %s-kraft belong to the old one, so install a new cluster under another release name" $stored $given $plan.name) }}
  {{- end }}
{{- else if $stored }}
  {{- $_ = set $plan "generatedId" $stored }}
{{- else if or $installed (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $plan.name)) }}
  {{- if $plan.clustered }}
    {{- fail "the volumes belong to a cluster whose id the chart did not generate; set clusterId to the id that `goatq cluster status` shows" }}
  {{- end }}
{{- else if $plan.live }}
  {{- $_ = set $plan "generatedId" (print (randAlphaNum 21) "A") }}
{{- else if $plan.clustered }}
  {{- /* Every render must give the same id. A single node gets none, because it may have chosen its own. */}}
  {{- $_ = set $plan "generatedId" (print (sha256sum $plan.domain | trunc 21) "A") }}
{{- end }}
{{- end }}
