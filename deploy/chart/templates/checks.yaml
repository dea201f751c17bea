{{- /*
Refuses changes that would lose data or can't work, before anything is changed. It creates no object.
`lookup` finds nothing in `helm template`, so Argo CD only checks the values.
*/}}
{{- $names := include "raftudp.names" . | fromYaml }}
{{- $namespace := .Release.Namespace }}
{{- $persistence := .Values.persistence }}
{{- $dependency := include "raftudp.dependency" . }}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" $namespace $names.statefulSet }}

{{- /* Each default would lose data: see deploy/DESIGN.md. */}}
{{- if not (kindIs "bool" $persistence.enabled) }}
{{- $parents := regexReplaceAll "charts/([^/]+)/?" (trimPrefix "." $dependency) "${1}." }}
{{- $value := print $parents "persistence.enabled" }}
{{- if $statefulSet }}
{{- $hasVolumes := not (empty $statefulSet.spec.volumeClaimTemplates) }}
{{- include "raftudp.fail" (list $ (printf "%s must be true or false. The installed cluster keeps its data %s, and an upgrade can't change that. Add:\n--set %s=%t" $value ($hasVolumes | ternary "on volumes" "only in memory") $value $hasVolumes)) }}
{{- end }}
{{- include "raftudp.fail" (list $ (printf "%[1]s must be true or false, and can't be changed later. If the cluster was installed without this value, it has no volumes: choose false.\nTo keep the data on volumes, add:\n--set %[1]s=true\nTo keep it only in memory, where it is lost if most pods are killed at once, add:\n--set %[1]s=false" $value)) }}
{{- end }}

{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,43}[a-z0-9])?$" (toString $names.prefix)) }}
{{- fail (printf "The name %v is not valid. Use up to 45 lower-case letters, digits and hyphens, and begin with a letter. Choose another release name, or set fullnameOverride." $names.prefix) }}
{{- end }}
{{- if and .Values.machine.configMap (not .Values.machine.class) }}
{{- include "raftudp.fail" (list $ "machine.configMap is set without machine.class. Add --set machine.class=MODULE:CLASS.") }}
{{- end }}
{{- if and $persistence.storageClass (not $persistence.enabled) }}
{{- include "raftudp.fail" (list $ "persistence.storageClass is set, but the replicas would have no volumes. Add --set persistence.enabled=true.") }}
{{- end }}
{{- with .Values.gateway.ingress }}
{{- if and .enabled (not (and .host $.Values.gateway.enabled)) }}
{{- include "raftudp.fail" (list $ "gateway.ingress needs the gateway and a host name. Add --set gateway.enabled=true,gateway.ingress.host=HOST.") }}
{{- end }}
{{- end }}
{{- if and (eq (toString (.Values.serviceAccount).create) "false") (not .Values.serviceAccount.name) }}
{{- include "raftudp.fail" (list $ "serviceAccount.create is false, so the account must exist. Add --set serviceAccount.name=NAME.") }}
{{- end }}

{{- /*
A parent chart can have this chart twice, with aliases. The alias is not part of the names, because
that would replace the clusters of existing releases. .Release is all that such charts share.
*/}}
{{- range list $names.prefix $names.statefulSet | uniq }}
{{- with get $.Release (print "raftudp/" .) }}
{{- include "raftudp.fail" (list $ (printf "%s and %s would be one cluster, because both have the name %s. Give one of them another name in the values of the parent chart. A cluster that exists already must keep its name. For example:\n--set %s.fullnameOverride=%s-%s" (base .) $.Chart.Name $names.prefix $.Chart.Name $.Release.Name (kebabcase $.Chart.Name))) }}
{{- end }}
{{- $_ := set $.Release (print "raftudp/" .) $dependency }}
{{- end }}

{{- /* Helm deletes a StatefulSet that gets another name. */}}
{{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $isOfRelease := and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (eq (get $labels "app.kubernetes.io/name") "raftudp") }}
{{- /* An installed StatefulSet may lack the annotation. If ours exists too, the other one is that of another alias. */}}
{{- $isOurs := eq $dependency (dig "metadata" "annotations" "raftudp/dependency" (empty $statefulSet | ternary $dependency "") .) }}
{{- if eq .metadata.name $names.statefulSet }}
{{- else if and $isOfRelease $isOurs }}
{{- $orAlias := eq $dependency "." | ternary "" " If you add an alias, first upgrade without it." }}
{{- fail (printf "The StatefulSet %s would be replaced by an empty one, %s. Keep fullnameOverride and scriptNames as they were, for example with --reset-then-reuse-values.%s" .metadata.name $names.statefulSet $orAlias) }}
{{- else if eq (get .spec.template.spec "serviceAccountName") (print $names.prefix "-replica") }}
{{- fail (printf "The StatefulSet %s already uses the names %s-.... Choose another release name, or see raftudp/docs/guides/kubernetes/helm.md#move-a-running-cluster-to-helm." .metadata.name $names.prefix) }}
{{- end }}
{{- end }}

{{- /* The label has the version of the last chart. A tag says nothing: users choose their own. */}}
{{- $installedLabels := dig "metadata" "labels" dict $statefulSet }}
{{- /* Only the first chart wrote the name without a version. */}}
{{- $first := eq (get $installedLabels "app.kubernetes.io/name") "raftudp" | and (eq (get $installedLabels "app.kubernetes.io/managed-by") "Helm") | ternary "0.4.0" "" }}
{{- $installed := get $installedLabels "app.kubernetes.io/version" | default $first | regexFind "^[0-9]+[.][0-9]+[.][0-9]+" }}
{{- $previous := index .Chart.Annotations "raftudp/upgrades-from" }}
{{- if and $installed (dig "status" "readyReplicas" 0 $statefulSet) (not .Values.force) }}
{{- if semverCompare (print "<" $previous) $installed }}
{{- include "raftudp.fail" (list $ (printf "The installed version is %s, and replicas of %s can't run beside it. Upgrade to the latest %sx first: see raftudp/docs/guides/operate/upgrade.md#from-an-older-release. If only the chart is that old, and all replicas run %s or later, add --set force=true." $installed .Chart.AppVersion (regexFind "^[0-9]+[.][0-9]+[.]" $previous) $previous)) }}
{{- end }}
{{- end }}

{{- /* With another key, new pods can't reach the others, and applications are locked out. */}}
{{- if and (dig "status" "readyReplicas" 0 $statefulSet) (not .Values.force) }}
{{- range $statefulSet.spec.template.spec.volumes }}
{{- $secret := dig "secret" "secretName" $names.key . }}
{{- if and (eq .name "key") (ne $secret $names.key) }}
{{- $key := dig "data" "key" "" (lookup "v1" "Secret" $namespace $secret) }}
{{- if and $key (ne $key (dig "data" "key" "" (lookup "v1" "Secret" $namespace $names.key))) }}
{{- include "raftudp.fail" (list $ (printf "The replicas use the key in the Secret %s, and the Secret %s does not have the same key. Copy the key first, or add --set existingSecret=%s. See also raftudp/docs/guides/secure/cluster-key.md#on-kubernetes." $secret $names.key $secret)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Volumes can't be added, changed or left out. */}}
{{- $claims := list }}
{{- $hasVolume := false }}
{{- $class := "" }}
{{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
{{- if regexMatch (printf "^raft-%s-[0-9]+$" $names.statefulSet) .metadata.name }}
{{- $claims = append $claims .metadata.name }}
{{- $hasVolume = or $hasVolume (ne .status.phase "Pending") }}
{{- $class = get .spec "storageClassName" }}
{{- else if and (not $statefulSet) (eq $names.prefix "raftudp") (regexMatch "^raft-(ss|raftudp)-[0-9]+$" .metadata.name) }}
{{- include "raftudp.fail" (list $ (printf "The volume %s belongs to an earlier installation whose key and marker have the same names. Choose another namespace. Or continue with its data: add --set persistence.enabled=true,scriptNames=%t and its other values." .metadata.name (not $.Values.scriptNames))) }}
{{- end }}
{{- end }}
{{- $deleteClaims := printf "kubectl delete pvc -n %s %s" $namespace (join " " $claims) }}
{{- if $statefulSet }}
{{- $format := "persistence.enabled=true,persistence.size=%s,persistence.storageClass=%s" }}
{{- $present := "persistence.enabled=false" }}
{{- $isSame := not $persistence.enabled }}
{{- $isLarger := false }}
{{- range $statefulSet.spec.volumeClaimTemplates }}
{{- $size := .spec.resources.requests.storage }}
{{- $present = printf $format $size (get .spec "storageClassName") }}
{{- $isSameClass := and $persistence.enabled (eq $persistence.storageClass (get .spec "storageClassName")) }}
{{- $growth := sub (include "raftudp.bytes" $persistence.size) (include "raftudp.bytes" $size) }}
{{- $isSame = and $isSameClass (eq $growth 0) }}
{{- $isLarger = and $isSameClass (gt $growth 0) }}
{{- end }}
{{- if and (not $isSame) $claims (not $hasVolume) }}
{{- fail (printf "No replica got a volume of the storage class %q, and the class can't be changed. There is no data yet. Run this, then install again:\nhelm uninstall -n %s %s --ignore-not-found && %s" $class $namespace .Release.Name $deleteClaims) }}
{{- else if $isLarger }}
{{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $persistence.size))) | toJson }}
{{- include "raftudp.fail" (list $ (printf "Helm can't enlarge the volumes of a StatefulSet. To keep their size, add --set %s. To enlarge them, run this, and then the same upgrade again. The pods continue to run:\nkubectl patch pvc -n %s %s -p '%s' && kubectl delete statefulset -n %s %s --cascade=orphan" $present $namespace (join " " $claims) $patch $namespace $names.statefulSet)) }}
{{- else if not $isSame }}
{{- include "raftudp.fail" (list $ (printf "The volumes of a StatefulSet can't be changed. To get others, restore a backup into a new release. To keep them, add:\n--set %s" $present)) }}
{{- end }}
{{- else if and $claims (not $hasVolume) }}
{{- fail (printf "Claims of an earlier installation still wait for volumes of the storage class %q. They have no data. Delete them first:\n%s" $class $deleteClaims) }}
{{- else if and $claims (not $persistence.enabled) }}
{{- include "raftudp.fail" (list $ (printf "The volumes of an earlier installation still exist. To continue with their data, add --set persistence.enabled=true. To delete the data:\n%s && kubectl delete configmap -n %s %s-marker" $deleteClaims $namespace $names.prefix)) }}
{{- end }}

{{- /* A member leaves only while it runs. One that never starts again counts as a failure for ever. */}}
{{- $marker := lookup "v1" "ConfigMap" $namespace (print $names.prefix "-marker") }}
{{- $wanted := int .Values.replicaCount }}
{{- if and $claims $wanted (not (dig "spec" "replicas" 0 $statefulSet)) (not .Values.force) }}
{{- $content := dig "data" "marker" "{}" $marker | fromJson }}
{{- $needed := 0 }}
{{- range $content.current_members | default $content.members }}
{{- $needed = max $needed (splitList "-" .name | last | add1) }}
{{- end }}
{{- if lt $wanted $needed }}
{{- include "raftudp.fail" (list $ (printf "The cluster on these volumes has members up to %s-%d. With replicaCount=%d the last ones would stay members and count as failed, because a member leaves only while it runs. Start all of them, wait until they are Ready, and scale down in a second upgrade. Add:\n--set replicaCount=%d" $names.statefulSet (sub $needed 1) $wanted $needed)) }}
{{- end }}
{{- end }}

{{- /* Without volumes, the data is only in the replicas that run. */}}
{{- if and $statefulSet (not $persistence.enabled) (not .Values.force) $marker }}
{{- if not .Values.replicaCount }}
{{- include "raftudp.fail" (list $ "replicaCount=0 deletes all data, because the replicas have no volumes. To do that, add --set force=true.") }}
{{- end }}
{{- /* The last pods are replaced first. If only they are broken, an upgrade can repair them. */}}
{{- $ready := int $statefulSet.status.readyReplicas }}
{{- $scale := int $statefulSet.spec.replicas }}
{{- range $ordinal := untilStep $ready $scale 1 }}
{{- $pod := printf "%s-%d" $names.statefulSet $ordinal }}
{{- range dig "status" "containerStatuses" list (lookup "v1" "Pod" $namespace $pod) }}
{{- if and (eq .name "servidor") .state.running (or .ready (not $ready)) }}
{{- include "raftudp.fail" (list $ (printf "Only %d of %d replicas are Ready, and an upgrade could replace those that have the data. Wait until all are Ready, or add --set force=true. This shows what helps:\nkubectl exec -n %s -ti %s -- raftudp-shell -c status" $ready $scale $namespace $pod)) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* Without a checksum, as after a move from plain manifests, the pods count as changed. */}}
{{- $checksum := dig "metadata" "annotations" "raftudp/pod-checksum" "" $statefulSet }}
{{- $image := (first $statefulSet.spec.template.spec.containers).image }}
{{- $restarts := or (ne $checksum (include "raftudp.replicaChecksum" .)) (ne $image (include "raftudp.image" . | fromYaml).image) }}
{{- if and $restarts $ready (lt $wanted 3) }}
{{- include "raftudp.fail" (list $ "This upgrade restarts the replicas, and fewer than three without volumes lose their data then. To keep the data, upgrade with --set replicaCount=3, wait until all are Ready, and scale down in a second upgrade. To accept the loss, add --set force=true.") }}
{{- end }}
{{- end }}
