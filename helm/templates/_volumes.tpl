{{/*
Kubernetes refuses any change to a StatefulSet's volume claim templates. By then Helm has applied the other objects, so
the chart refuses first.
*/}}
{{- define "goatq.checkVolumes" -}}
{{- $growing := list }}
{{- range $role, $pool := .Values.plan.pools }}
{{- if and .installed .ids }}
  {{- $templates := dict }}
  {{- range dig "spec" "volumeClaimTemplates" list .installed }}{{ $_ := set $templates .metadata.name .spec }}{{ end }}
  {{- $delete := printf "kubectl delete statefulset -n %s %s" $.Release.Namespace .name }}
  {{- if ne (hasKey $templates "data") (.values.persistence.enabled | default false) }}
    {{- fail (printf "%s.persistence.enabled cannot change, because the node would start without its data. To accept that, first run: %s" $role $delete) }}
  {{- end }}
  {{- if ne (hasKey $templates "journal") (.values.journal.enabled | default false) }}
    {{- fail (printf "%s.journal.enabled changes the volume claims, which Kubernetes refuses. Follow docs/operate/kubernetes.md#journal-volume, which starts with: %s --cascade=orphan" $role $delete) }}
  {{- end }}
  {{- range $claim, $key := dict "data" "persistence" "journal" "journal" }}
  {{- with get $templates $claim }}
    {{- $volume := get $pool.values $key }}
    {{- $size := toString .resources.requests.storage }}
    {{- $growth := sub (include "goatq.bytes" $volume.size) (include "goatq.bytes" $size) }}
    {{- $fixed := dict "persistence.accessModes" (list .accessModes $pool.values.persistence.accessModes) }}
    {{- $_ := set $fixed (print $key ".storageClass") (list (.storageClassName | default "") ($volume.storageClass | default "")) }}
    {{- if lt $growth 0 }}
      {{- $_ = set $fixed (print $key ".size") (list $size $volume.size) }}
    {{- else if gt $growth 0 }}
      {{- $growing = append $growing (dict "pool" $pool "claim" $claim "value" (printf "%s.%s.size" $role $key) "from" $size "to" $volume.size) }}
    {{- end }}
    {{- range $value, $pair := $fixed }}
      {{- $from := first $pair | toJson }}
      {{- $to := last $pair | toJson }}
      {{- if ne $from $to }}
        {{- fail (printf "%s.%s cannot change from %s to %s, because existing volumes cannot follow. Set it to %s. To change it for new volumes only, see docs/reference/chart.md#change-the-volume-claims" $role $value $from $to $from) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
{{- with $growing }}{{ fail (include "goatq.enlargeSteps" (list $ .)) }}{{ end }}
{{- end }}

{{/* Takes the root and the volumes that are to grow (pool, claim, value, from, to). Prints the steps that remain. */}}
{{- define "goatq.enlargeSteps" -}}
{{- $release := (first .).Release }}
{{- $claims := (lookup "v1" "PersistentVolumeClaim" $release.Namespace "").items }}
{{- $changes := list }}
{{- $settings := list }}
{{- $patches := list }}
{{- $deletions := list }}
{{- range $volume := last . }}
  {{- $changes = append $changes (printf "%s from %s to %s" .value .from .to) }}
  {{- $settings = append $settings (print .value "=" .to) }}
  {{- /* These include the kept claims of removed brokers, which a new broker would use. */}}
  {{- $small := list }}
  {{- range $claims }}
    {{- $isOwn := regexMatch (printf "^%s-%s-[0-9]+$" $volume.claim $volume.pool.name) .metadata.name }}
    {{- if and $isOwn (lt (include "goatq.bytes" .spec.resources.requests.storage | int64) (include "goatq.bytes" $volume.to | int64)) }}
      {{- $small = append $small .metadata.name }}
    {{- end }}
  {{- end }}
  {{- if $small }}
    {{- $patches = append $patches (printf `kubectl patch pvc -n %s %s -p '{"spec":{"resources":{"requests":{"storage":"%s"}}}}'` $release.Namespace (join " " $small) .to) }}
  {{- end }}
  {{- if eq "Delete" (dig "spec" "persistentVolumeClaimRetentionPolicy" "whenDeleted" "" .pool.installed) }}
    {{- $deletions = append $deletions (printf `kubectl patch statefulset -n %s %s -p '{"spec":{"persistentVolumeClaimRetentionPolicy":{"whenDeleted":"Retain"}}}'` $release.Namespace .pool.name) }}
  {{- end }}
  {{- $deletions = append $deletions (printf "kubectl delete statefulset -n %s %s --cascade=orphan" $release.Namespace .pool.name) }}
{{- end -}}
an upgrade alone cannot raise {{ join " and " $changes }}. Nothing has changed. These steps of docs/operate/kubernetes.md#enlarge-a-volume keep the pods running:
{{- range concat $patches (uniq $deletions) }}
  {{ . }}
{{- end }}
  helm upgrade -n {{ $release.Namespace }} {{ $release.Name }} CHART --reuse-values --set-string {{ join "," $settings }}
Make other changes afterwards.
{{- end }}

{{/* Takes a Kubernetes quantity, and prints it in whole bytes. The API server rewrites 1.5Gi as 1536Mi, and 0.1Ki as 102400m. */}}
{{- define "goatq.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 }}
{{- $binary := 1 }}
{{- range list "Ki" "Mi" "Gi" "Ti" "Pi" "Ei" }}
  {{- $binary = mul $binary 1024 }}
  {{- $_ := set $units . $binary }}
{{- end }}
{{- $unit := toString . | regexFind "[A-Za-z]*$" }}
{{- mulf (toString . | trimSuffix $unit) (get $units $unit) | ceil | int64 }}
{{- end }}
