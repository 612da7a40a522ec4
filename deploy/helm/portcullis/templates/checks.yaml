{{- /* Refuses the mistakes that the schema cannot describe. This file renders nothing. */}}
{{- $name := include "portcullis.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $initialNodes := include "portcullis.initialNodes" . | int }}

{{- /* Kubernetes appends 11 characters to the name of a StatefulSet or CronJob, and a label can have 63. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" $name) }}
  {{- fail (printf "The name %s must begin with a letter, and have no dot and at most 52 characters. Set fullnameOverride." $name) }}
{{- end }}
{{- if lt $initialNodes $replicas }}
  {{- fail "initialNodes is less than replicas, so some pods could not join. Set it to 0." }}
{{- end }}
{{- if and .Values.tls.secret .Values.tls.certManager.issuer }}
  {{- fail "tls.secret and tls.certManager.issuer are both set. Choose one." }}
{{- end }}
{{- if and .Values.rootKey.previousSecret (not .Values.rootKey.secret) }}
  {{- fail "rootKey.previousSecret needs the new key in rootKey.secret." }}
{{- end }}
{{- if and (not .Values.ingress.host) (or .Values.ingress.className .Values.ingress.tlsSecret .Values.ingress.annotations) }}
  {{- fail "The Ingress has no host. Set ingress.host." }}
{{- end }}
{{- range $label := list "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
  {{- if hasKey $.Values.podLabels $label }}
    {{- fail (printf "The selectors use the label %s. Remove it from podLabels." $label) }}
  {{- end }}
{{- end }}

{{- $variables := dict }}
{{- range include "portcullis.nodeEnv" . | fromYamlArray }}
  {{- if hasKey $variables .name }}
    {{- fail (printf "The variable %s is set twice. Remove it from config or extraEnv, and use the chart's own value." .name) }}
  {{- end }}
  {{- $_ := set $variables .name (toString .value) }}
{{- end }}
{{- range $section, $port := dict "API" 7600 "PEER" 7601 "HTTP" 7602 "ADAPTERS" 7603 }}
  {{- $variable := printf "PORTCULLIS__%s__LISTEN" $section }}
  {{- if and (hasKey $variables $variable) (not (get $variables $variable | hasSuffix (print ":" $port))) }}
    {{- fail (printf "%s must keep the port %d, which the Services and the probes use." $variable $port) }}
  {{- end }}
{{- end }}

{{- with .Values.backup }}
  {{- if and (not .schedules) (or .keySecret .upload) }}
    {{- fail "The backup has no schedule. Set backup.schedules." }}
  {{- end }}
  {{- if and .schedules (not .keySecret) }}
    {{- fail "A backup needs an admin key. Set backup.keySecret." }}
  {{- end }}
  {{- if and .schedules (not (or .claim .upload)) }}
    {{- fail "The backup would be lost with its pod. Set backup.claim or backup.upload." }}
  {{- end }}
  {{- if and .upload (not .upload.image) }}
    {{- fail "The container for uploads has no image. Set backup.upload.image." }}
  {{- end }}
  {{- range $schedule, $_ := .schedules }}
    {{- $job := print $name "-backup-" $schedule }}
    {{- if gt (len $job) 52 }}
      {{- fail (printf "The name %s has more than 52 characters. Shorten the name in backup.schedules." $job) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with .Values.restore }}
  {{- $isFile := and .from (ne .from "volume") }}
  {{- if and $isFile (not (or .rootKeySecret $.Values.rootKey.secret)) }}
    {{- fail "A backup needs its root key. Set restore.rootKeySecret." }}
  {{- end }}
  {{- if and (hasSuffix ".snap" .from) (not $.Values.backup.claim) }}
    {{- fail "restore.from names a file of backup.claim, which is not set. For a file on your machine, use stdin." }}
  {{- end }}
  {{- if and .checkOnly (not $isFile) }}
    {{- fail "restore.checkOnly needs a backup. Set restore.from to stdin or to a file." }}
  {{- end }}
  {{- if ge (int .pod) $replicas }}
    {{- fail "restore.pod must be less than replicas. The first pod has the number 0." }}
  {{- end }}
{{- end }}

{{- /* The remaining checks ask Kubernetes. In `helm template`, each lookup finds nothing. */}}
{{- if lookup "v1" "ServiceAccount" .Release.Namespace "default" }}
  {{- if .Values.restore.from }}
    {{- fail "restore.from is only for helm template. See \"Restore a backup\" in docs/kubernetes.md." }}
  {{- end }}
  {{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- if and .Release.IsInstall (not $installed) (gt $initialNodes $replicas) }}
    {{- fail "A new cluster waits for all initial nodes, but initialNodes is more than replicas. Set it to 0." }}
  {{- end }}

  {{- /* `kubectl scale` does not change these annotations, so a cluster that is only stopped passes. */}}
  {{- $before := dig "metadata" "annotations" dict $installed }}
  {{- if hasKey $before "portcullis/replicas" }}
    {{- range untilStep (get $before "portcullis/replicas" | int) $replicas 1 }}
      {{- $claim := printf "data-%s-%d" $name . }}
      {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
        {{- fail (printf "The claim %s is left from an earlier pod, and a removed node cannot return with its data. Delete the claim. If you have lowered replicas by mistake, keep it and run helm rollback." $claim) }}
      {{- end }}
    {{- end }}
    {{- if gt $replicas (get $before "portcullis/initial-nodes" | int) }}
      {{- fail (printf "The running nodes would not admit the new pods. First upgrade with initialNodes=%d and the old replicas, and wait for the rollout." $replicas) }}
    {{- end }}
  {{- end }}
{{- end }}
