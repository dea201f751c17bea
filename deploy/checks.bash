# shellcheck shell=bash disable=SC2034,SC2154  # some variables are those of the script
# Read by deployCluster.sh: what it checks, and repairs, before it applies the manifests. It uses the
# script's functions and settings.

# The replicas' pods, a line each: name, whether it is Ready, since when its container runs.
pods_seen() {
  kubectl_here get pods --selector app=rep --output 'jsonpath={range .items[*]}{.metadata.name}{"|"}{.status.conditions[?(@.type=="Ready")].status}{"|"}{.status.containerStatuses[?(@.name=="servidor")].state.running.startedAt}{"\n"}{end}' \
    | grep -E '^ss-[0-9]+\|' || true
}

# A pod in which commands work: a Ready replica, else one that runs, else the client's pod.
pod_for_commands() { # pod_for_commands PODS
  local found
  found=$(grep -m 1 '|True|' <<<"$1" || grep -m 1 -E '\|[^|]+$' <<<"$1" || echo 'c1|')
  echo "${found%%|*}"
}

# Whether a deployment can replace the replicas that are not Ready without a loss: their containers
# don't run, so their memory is empty, and Kubernetes replaces the last pods first. One that runs with
# too little memory has data, so it may be replaced only while a majority is Ready.
only_broken_ones_are_unready() { # only_broken_ones_are_unready PODS READY SCALE
  local i
  (($2 == 0 || 2 * $2 > $3)) || return 1
  for ((i = $2; i < $3; i++)); do
    grep -Eq "^ss-$i\|[^|]*\|." <<<"$1" || continue
    (($2 > 0)) || return 1
    has_too_little_memory "$1" "ss-$i" || return 1
  done
}

# Another version, image or log format restarts the replicas. One or two without volumes lose their quorum then.
check_upgrade_keeps_data() {
  local running version wanted
  [[ -z $force$volumes && $replicas == [12] && ${ready:-0} -gt 0 ]] || return 0
  wanted=$(image_of servidor)
  doing='asking for the image of the replicas'
  running=$(kubectl_here get statefulset/ss --output 'jsonpath={.spec.template.spec.containers[?(@.name=="servidor")].image}|{.spec.template.metadata.annotations.raftudp/chart-version}')
  version=$(sed -n 's/^appVersion: //p' "$here/chart/Chart.yaml")
  [[ $running == "$wanted|$version" && ${running_format:-json} == "${log_format:-json}" ]] \
    || die "another version, image or log format restarts the replicas, and fewer than three without volumes lose their data then; the cluster was not changed. To accept the loss, add --force. To keep the data, scale to three, wait until all are Ready, and deploy without --replicas:
  kubectl scale$in_namespace statefulset ss --replicas=3"
}

# The release that a command reports with --version, such as 1.2. Nothing if it can't be run.
release_of() { # release_of COMMAND...
  "$@" --version 2>/dev/null | sed -En 's/.*, version ([0-9]+\.[0-9]+)\..*/\1/p' || true
}

is_older() { # is_older RELEASE OTHER
  [[ -n $1 && -n $2 ]] && ((${1%.*} * 1000 + ${1#*.} < ${2%.*} * 1000 + ${2#*.}))
}

# Replicas run only beside the previous release. A rollout replaces the first pod last, so that one is asked.
check_no_release_is_skipped() { # check_no_release_is_skipped PODS
  local previous running
  [[ -z $force && $1 == *'|True|'* ]] || return 0
  doing='asking for the version of the replicas'
  previous=$(sed -n 's|^ *raftudp/upgrades-from: \([0-9.]*\).*|\1|p' "$here/chart/Chart.yaml")
  running=$(release_of kubectl_here exec "$(pod_for_commands "$1")" -c servidor -- raftudp)
  is_older "$running" "${previous%.*}" || return 0
  # A published image can have any version.
  [[ -n $build ]] \
    || is_older "${previous%.*}" "$(release_of docker run --rm --pull always --network none "$registry/servidor:$tag")" \
    || return 0
  die "the replicas run version $running, and the new ones can't run beside it; nothing was changed. Upgrade to the latest ${previous%.*}.x first: see raftudp/docs/guides/operate/upgrade.md#from-an-older-release"
}

# The highest ordinal among the members in the marker. Nothing if the cluster was never created.
last_member() {
  local marker
  marker=$(kubectl_here get configmap raftudp-marker --ignore-not-found --output 'jsonpath={.data.marker}') || return
  # The current members follow the first ones, if they differ.
  sed -n 's/.*"name": "ss-\([0-9]*\)".*/\1/p' <<<"${marker#*current_members}" | sort -n | tail -n 1
}

# A member leaves only while it runs. One that never starts again counts as a failure for ever.
check_all_members_start() {
  local last
  [[ -z $force && -n $claims && $replicas != 0 && (-z $whose || $scale == 0) ]] || return 0
  doing='asking for the members'
  last=$(last_member)
  ((${last:-0} < replicas)) \
    || die "the cluster on these volumes has members up to ss-$last. With $replicas replicas the last ones would stay members and count as failed; nothing was changed. Deploy with --replicas $((last + 1)), and then again with --replicas $replicas"
}

# A size such as 1024Mi in bytes: the API server rewrites it as 1Gi, and 0.3Gi in thousandths of a byte.
bytes_of() { # bytes_of SIZE
  awk -v size="$1" 'BEGIN {
    unit = size; sub(/^[0-9.]+/, "", unit)
    power = unit == "" ? 0 : index("KMGTP", toupper(substr(unit, 1, 1)))
    if (unit == "m") power = -1
    printf "%.0f\n", size * (unit ~ /i$/ ? 1024 : 1000) ^ power
  }'
}

# Puts the key back if its Secret was deleted or emptied: replicas that run still have it.
restore_key() { # restore_key PODS
  local found pod
  doing='asking for the key'
  found=$(kubectl_here get secret raftudp-key --ignore-not-found --output 'jsonpath={.data.key}')
  pod=$(pod_for_commands "$1")
  [[ -z $found && $pod != c1 ]] || return 0
  doing="taking the key from the pod $pod"
  kubectl_here exec "$pod" -c servidor -- cat /etc/raftudp/key/key >"$work/key"
  [[ -s $work/key ]] \
    || die "the Secret raftudp-key has no key, and the key file of the pod $pod is empty; the manifests were not applied. Don't restart the replicas, which still have the key in memory. Put your own copy of the key into the Secret, and run this again"
  doing='creating the Secret raftudp-key again'
  kubectl create secret generic raftudp-key --from-file=key="$work/key" --dry-run=client --output yaml >"$work/key.yaml"
  kubectl_here apply -f "$work/key.yaml" >/dev/null
  say "the Secret raftudp-key had no key any more; took it from $pod"
}

UNKNOWN='?'

# The cluster's storage classes, a line each: name, whether it is the default.
storage_classes() {
  kubectl get storageclass --output 'jsonpath={range .items[*]}{.metadata.name}{"|"}{.metadata.annotations.storageclass\.kubernetes\.io/is-default-class}{"\n"}{end}'
}

# The volume claims of the replicas, a line each: name, phase, class, size.
claims_seen() {
  kubectl_here get persistentvolumeclaims --selector app=rep --output 'jsonpath={range .items[*]}{.metadata.name}{"|"}{.status.phase}{"|"}{.spec.storageClassName}{"|"}{.spec.resources.requests.storage}{"\n"}{end}' \
    | grep -E '^raft-ss-[0-9]+\|' || true
}

# Whether no replica ever got a volume, because the storage class does not exist.
are_impossible() { # are_impossible CLAIMS CLASSES
  local name phase class
  [[ -n $1 && $2 != "$UNKNOWN" ]] || return 1
  while IFS='|' read -r name phase class _; do
    [[ $phase == Pending && -n $class ]] && ! grep -q "^$class|" <<<"$2" || return 1
  done <<<"$1"
}

# Such claims have no data, and can't be changed. Neither can the StatefulSet that made them.
remove_impossible_claims() { # remove_impossible_claims CLAIMS
  local name
  say "the storage class $(head -n 1 <<<"$1" | cut -d '|' -f 3) does not exist, so no replica ever got a volume; removing these replicas and their claims"
  doing='removing replicas that have no volumes'
  kubectl_here delete statefulset ss --ignore-not-found --cascade=foreground >/dev/null
  kubectl_here delete configmap raftudp-kept --ignore-not-found >/dev/null
  while IFS='|' read -r name _; do
    kubectl_here delete persistentvolumeclaim "$name" >/dev/null
  done <<<"$1"
}

check_storage_class() { # check_storage_class CLASSES
  local names
  [[ $1 != "$UNKNOWN" ]] || return 0
  names=$(cut -d '|' -f 1 <<<"$1" | paste -s -d ' ' -)
  [[ -n $names ]] || die 'this cluster has no storage class, so replicas can get no volumes: install one, or leave out --volumes'
  if [[ -n $storage_class ]]; then
    grep -q "^$storage_class|" <<<"$1" \
      || die "there is no storage class $storage_class; nothing was changed. Give one of these with --storage-class: $names"
  else
    grep -q '|true$' <<<"$1" \
      || die "this cluster has no default storage class; nothing was changed. Choose one with --storage-class: $names"
  fi
}

# undeploy.sh keeps the StatefulSet's settings with the volumes, such as those of your own state
# machine. Applying the manifests changes only what they contain.
restore_settings() {
  doing='asking for the settings of the earlier deployment'
  kubectl_here get configmap raftudp-kept --ignore-not-found --output 'jsonpath={.data.stateful-set}' >"$work/kept.json"
  [[ -s $work/kept.json ]] || return 0
  doing='creating the StatefulSet with its earlier settings'
  # Without --raw, kubectl would record the settings as those of the manifests, which then lack them.
  kubectl create --raw "/apis/apps/v1/namespaces/$namespace/statefulsets" -f "$work/kept.json" >/dev/null
  say 'took over the settings of the earlier deployment'
}
