# shellcheck shell=bash disable=SC2034,SC2154  # some variables are those of the script
# Read by deployCluster.sh: the pod c1. No controller owns it, so the script replaces it and waits
# for it. It uses the script's functions and settings.

# Its phase, when it was deleted, its image, its container, and whether that is ready.
client_seen() {
  local own='[?(@.name=="cliente")]'
  kubectl_here get pod c1 --ignore-not-found --output "jsonpath={.status.phase}|\
{.metadata.deletionTimestamp}|{.spec.containers$own.image}|\
{.status.containerStatuses$own.containerID}|{.status.containerStatuses$own.ready}"
}

# Removes the pod if it is ending, or has none of these phases: an evicted one never runs again.
# Sets client_image and client_container, which are empty without a pod.
keep_client_only_if() { # keep_client_only_if PHASE...
  local seen phase deleted
  doing='asking for the pod c1'
  seen=$(client_seen)
  IFS='|' read -r phase deleted client_image client_container _ <<<"$seen"
  [[ -n $phase && ($* != *$phase* || -n $deleted) ]] || return 0
  remove_client 'does not run'
}

remove_client() { # remove_client WHY
  doing="removing the pod c1, which $1, $timeout s"
  kubectl_here delete pods --selector app=cliente --field-selector metadata.name=c1 \
    --ignore-not-found "--timeout=${timeout}s" >/dev/null
  client_image='' client_container=''
}

# Kubernetes changes little more than the image of a pod. Call this after keep_client_only_if.
keep_client_only_if_it_fits() { # keep_client_only_if_it_fits MANIFESTS
  local refusal
  [[ -n $client_image ]] || return 0
  refusal=$(kubectl apply --dry-run=server --selector app=cliente -f "$1" 2>&1) && return 0
  [[ $refusal == *'pod updates may not change fields'* ]] || return 0
  say 'the pod c1 has other settings, so it is replaced, without its files in /tmp'
  remove_client 'has other settings'
}

# Another image replaces the container and keeps the user's files in /tmp. The pod can stay Ready
# in the meantime, although `kubectl exec` fails.
wait_for_client() {
  local seen image container is_ready deadline=$((SECONDS + timeout))
  while [[ -n $client_image ]]; do
    seen=$(client_seen) || return 1
    IFS='|' read -r _ _ image container is_ready <<<"$seen"
    [[ $image == "$client_image" || ($container != "$client_container" && $is_ready == true) ]] && break
    ((SECONDS < deadline)) || { say "the pod c1 does not run $image; see: kubectl describe$in_namespace pod c1"; return 1; }
    sleep 1
  done
  kubectl_here wait --for=condition=Ready pod/c1 "--timeout=${timeout}s" >/dev/null
}

# Sets the registry, and the tag or digest, to those of the deployment. Options beside --client win.
use_deployed_image() {
  local seen recorded of_replicas image name options=${client:+$given}
  doing='asking for the deployed image'
  seen=$(kubectl_here get statefulset/ss --output \
    'jsonpath={.metadata.annotations.raftudp/client-image}|{.spec.template.spec.containers[?(@.name=="servidor")].image}')
  IFS='|' read -r recorded of_replicas <<<"$seen"
  # Plain manifests record none.
  image=${recorded:-$of_replicas}
  name=${image##*/}
  [[ $options == *--registry* || $image != */* ]] || registry=${image%/*}
  [[ $options != *--tag* ]] || return 0
  if [[ $recorded == *@* ]]; then
    echo "${recorded#*@}" >"$work/cliente.digest"
  elif [[ ${name%@*} == *:* ]]; then
    name=${name%@*}
    tag=${name#*:}
  else
    say "the deployed tag is not known, so c1 gets $(image_of cliente). For another one, delete c1, and run this with --client --tag TAG"
  fi
}

# A drained node removes the pod for good.
restore_client() {
  keep_client_only_if Running Pending Unknown
  [[ -z $client_image ]] || return 0
  use_deployed_image
  render_to "$work/all.yaml"
  doing='creating the pod c1'
  kubectl apply --selector app=cliente -f "$work/all.yaml" >/dev/null
  doing="waiting for the pod c1, $timeout s"
  wait_for_client
  say 'created the pod c1 again'
}
