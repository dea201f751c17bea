# shellcheck shell=bash disable=SC2034,SC2154  # some variables are those of the script
# Read by deployCluster.sh: keeps memory limits that were raised, and finds replicas with too little memory.

# Adds a patch to $memory_patches if an object has a higher memory limit than in the manifests, or none.
# The store may have grown too large for the limit of the manifests.
keep_higher_memory_limit() { # keep_higher_memory_limit MANIFESTS KIND NAME CONTAINER
  local object=$2/$3 line running wanted
  line="jsonpath={.kind}/{.metadata.name}={.spec.template.spec.containers[?(@.name=='$4')].resources.limits.memory}{'\n'}"

  doing="asking for the memory limit of $object"
  running=$(kubectl_here get "$object" --ignore-not-found --output "$line")
  [[ -n $running ]] || return 0
  running=${running#*=}

  # The empty patch makes kubectl read the file, without a request to the cluster.
  wanted=$(kubectl patch --local -f "$1" --type merge --patch '{}' --output "$line" | sed -n "s|^$object=||p")
  [[ -n $wanted ]] || return 0
  [[ -z $running || $(bytes_of "$running") -gt $(bytes_of "$wanted") ]] || return 0

  say "keeping the memory limit of $object, which is ${running:-unlimited}; the manifests have $wanted. To lower it, see raftudp/docs/guides/kubernetes/scale.md#lower-the-memory-limit"
  memory_patches+=$(container_patch "$2" "$3" "$4" "resources: {limits: {memory: ${running:-null}}}")$'\n'
}

# Whether a pod is not Ready, and has reported that its memory is too small for the store.
has_too_little_memory() { # has_too_little_memory PODS POD
  local uid events
  grep -q "^$2|False|" <<<"$1" || return 1

  # Events outlive their pod, and its successor has the same name.
  uid=$(kubectl_here get pod "$2" --output 'jsonpath={.metadata.uid}') || return 1
  events=$(kubectl_here get events --field-selector "reason=TooLittleMemory,involvedObject.uid=$uid" --output name) || return 1
  [[ -n $events ]]
}

# Prints the command that raises the memory limit, if a replica needs that.
advise_on_memory() { # advise_on_memory PODS
  local pod
  while IFS='|' read -r pod _; do
    has_too_little_memory "$1" "$pod" || continue
    say "$pod has too little memory for the store. Choose a SIZE with raftudp/docs/reference/limits.md#how-much-data-fits, and run this at once:
  kubectl set resources$in_namespace statefulset/ss deployment/raftudp-http --limits=memory=SIZE
If $pod stays after that, as on Kubernetes 1.35.0 to 1.35.3, delete only that pod:
  kubectl delete pod$in_namespace $pod"
    return 0
  done <<<"$1"
}
