#!/usr/bin/env bash
# Builds, publishes and deploys raftudp on the cluster that kubectl points to: see --help.
set -Eeuo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

registry=localhost:5001 namespace=default tag=latest replicas='' timeout=300 log_format=''
volumes='' storage_class='' volume_size='' render='' build=yes base='' force='' client='' helm_values=''
given='' memory_patches=''

usage() {
  cat <<EOF
usage: deploy/deployCluster.sh [OPTION...]

Builds the images servidor and cliente, pushes them, applies the manifests, and waits until the
cluster is created and all replicas are Ready. Works on the cluster that kubectl points to. Run it
again to apply changes, one replica after the other. Key, marker, scale and data stay as they are.
So does a memory limit that is higher than that of the manifests.

  --registry HOST     where images are pushed to and pulled from (default: $registry)
  --namespace NAME    created where it is missing (default: $namespace)
  --tag TAG           of both images (default: $tag)
  --replicas N        1 to 7 (default: as many as there are, at first 3)
  --volumes           a volume for each replica, instead of memory alone; each time, once they have one
  --storage-class C   of the volumes (default: as they are, at first the cluster's default class)
  --volume-size SIZE  of each (default: as they are, at first 5Gi)
  --log-format F      json, or text for people; a change restarts the pods (default: as it is, at first json)
  --base IMAGE        what the images are built on (default: python:3.15-slim)
  --no-build          take images of that tag that are in the registry already
  --render FILE       only write all manifests, as one file, for kubectl apply -f; '-' prints them
  --client            only create the pod c1 again, as after its node was drained; replicas stay as they are.
                      It gets the deployed image, unless you give --registry or --tag
  --helm-values       only print the values with which Helm can take over the running cluster
  --force             deploy although replicas are not Ready: the last that has the data may be replaced.
                      It then waits for you to recover the others, and 'kubectl describe pod' says how.
                      Also upgrade one or two replicas without volumes, which lose their data,
                      start fewer replicas than the cluster on the volumes has members,
                      and skip the check of the version that the replicas run
  --timeout SECONDS   how long to wait for the cluster, such as 90s or 5m (default: $timeout)
  --help              this

DOCKER_BUILD_OPTIONS in the environment are further words for docker build.
Example: deploy/deployCluster.sh --registry registry.example.com/me --namespace raft --replicas 5
EOF
}

say() { echo "deployCluster: $*" >&2; }
die() { say "$*"; exit 1; }
wrong() { say "$*; see --help"; exit 2; }
stopped() {
  say "stopped at: $doing (see the error above)"
  [[ -z $is_rolling_out ]] || say "Kubernetes goes on with the rollout of what was applied. To follow it, run:
  kubectl rollout status$in_namespace statefulset/ss"
}
trap stopped ERR
doing='reading the options' is_rolling_out=''

while (($#)); do
  case $1 in
    --registry | --namespace | --tag | --replicas | --storage-class | --volume-size | --log-format | --base | --render | --timeout)
      [[ $# -ge 2 && -n $2 ]] || wrong "$1 needs a value"
      option=${1#--} given+=" $1"
      declare "${option//-/_}=$2"
      shift 2
      ;;
    --volumes) volumes=yes; shift ;;
    --no-build) build=''; shift ;;
    --client) client=yes; shift ;;
    --helm-values) helm_values=yes; shift ;;
    --force) force=yes; shift ;;
    --help | -h) usage; exit 0 ;;
    *) wrong "unknown option $1" ;;
  esac
done
[[ -z $replicas || $replicas =~ ^[1-7]$ ]] || wrong "--replicas $replicas: a number from 1 to 7"
[[ $log_format =~ ^(json|text)?$ ]] || wrong "--log-format $log_format: json or text"
# shellcheck source=deploy/durations.bash
source "$here/durations.bash"
seconds=$(seconds_of "$timeout") || wrong "--timeout $timeout: a whole number of seconds up to 99999, such as 300, 90s or 5m"
timeout=$seconds
[[ $namespace =~ ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$ ]] || wrong "--namespace $namespace: no name of a namespace"
[[ -z $storage_class$volume_size || -n $volumes ]] || wrong 'a storage class or size needs --volumes'
command -v kubectl >/dev/null || die 'kubectl is not installed'

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
in_namespace=''
[[ $namespace == default ]] || in_namespace=" -n $namespace"
kubectl_here() { kubectl --namespace "$namespace" "$@"; }
# shellcheck source=deploy/checks.bash
source "$here/checks.bash"
# shellcheck source=deploy/client-pod.bash
source "$here/client-pod.bash"
# shellcheck source=deploy/helm-values.bash
source "$here/helm-values.bash"
# shellcheck source=deploy/memory.bash
source "$here/memory.bash"

# The first replicas. While the set is scaled to 0, the names stay as they are for when it is scaled up.
servers_named() {
  local i servers=''
  if ((replicas == 0)); then
    servers=$(kubectl_here get configmap raftudp-settings --ignore-not-found --output 'jsonpath={.data.RAFTUDP_SERVERS}')
  fi
  if [[ -z $servers ]]; then
    for ((i = 0; i < (replicas == 0 ? 3 : replicas > 7 ? 7 : replicas); i++)); do
      servers+=${servers:+,}ss-$i=ss-$i.ss-service:6000
    done
  fi
  echo "$servers"
}

# An image's place: by tag, or once it is pushed by digest, so that a new build of an old tag rolls out.
place_of() { # place_of NAME
  echo "  - name: localhost:5001/$1"
  echo "    newName: $registry/$1"
  if [[ -s $work/$1.digest ]]; then
    echo "    digest: $(<"$work/$1.digest")"
  else
    echo "    newTag: '$tag'"
  fi
}

image_of() { # image_of NAME
  if [[ -s $work/$1.digest ]]; then echo "$registry/$1@$(<"$work/$1.digest")"; else echo "$registry/$1:$tag"; fi
}

container_patch() { # container_patch KIND NAME CONTAINER FIELD
  cat <<EOF
  - patch: |-
      apiVersion: apps/v1
      kind: $1
      metadata: {name: $2}
      spec: {template: {spec: {containers: [{name: $3, $4}]}}}
EOF
}

write_kustomization() {
  local layer=$here/base servers root
  local text_logs='env: [{name: RAFTUDP_LOG_FORMAT, value: text}]'
  [[ -z $volumes ]] || layer=$here/overlays/volumes
  servers=$(servers_named)
  # Kustomize takes only relative paths, and follows links first.
  root=$(cd "$work" && pwd -P | sed 's|/[^/]*|../|g')
  cat >"$work/kustomization.yaml" <<EOF
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: $namespace
resources:
  - $root${layer#/}
images:
$(place_of servidor)
$(place_of cliente)
replicas:
  - name: ss
    count: $replicas
patches:
  - target:
      kind: ConfigMap
      name: raftudp-settings
    patch: |-
      - op: replace
        path: /data/RAFTUDP_SERVERS
        value: $servers
EOF
  # For --client: the replicas' digest says nothing about the other image.
  [[ -n $render ]] || cat >>"$work/kustomization.yaml" <<EOF
  - patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: ss, annotations: {raftudp/client-image: '$(image_of cliente)'}}
EOF
  if [[ $log_format == text ]]; then
    container_patch StatefulSet ss servidor "$text_logs"
    container_patch Deployment raftudp-http gateway "$text_logs"
  fi >>"$work/kustomization.yaml"
  printf %s "$memory_patches" >>"$work/kustomization.yaml"
  [[ -n $volumes ]] || return 0
  cat >>"$work/kustomization.yaml" <<EOF
  - target:
      kind: StatefulSet
      name: ss
    patch: |-
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: ${volume_size:-5Gi}
EOF
  # Without a name, Kubernetes takes the cluster's default class.
  if [[ -z $storage_class ]]; then
    cat >>"$work/kustomization.yaml" <<EOF
      - op: remove
        path: /spec/volumeClaimTemplates/0/spec/storageClassName
EOF
  else
    cat >>"$work/kustomization.yaml" <<EOF
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/storageClassName
        value: $storage_class
EOF
  fi
}

render_to() { # render_to FILE
  write_kustomization
  doing='rendering the manifests'
  kubectl kustomize "$work" >"$1"
}

if [[ -n $render ]]; then
  replicas=${replicas:-3}
  render_to "$work/all.yaml"
  doing="writing $render"
  if [[ $render == - ]]; then cat "$work/all.yaml"; else cp "$work/all.yaml" "$render"; fi
  exit 0
fi

doing='asking the cluster that kubectl points to'
kubectl get --raw /version >/dev/null
doing='asking how the replicas are'
claim='.spec.volumeClaimTemplates[0].spec'
seen=$(kubectl_here get statefulset ss --ignore-not-found --output "jsonpath={.metadata.name}/\
{.spec.template.spec.serviceAccountName}|{.spec.replicas}|{.status.readyReplicas}|\
{$claim.storageClassName}|{$claim.resources.requests.storage}|\
{.spec.template.spec.containers[0].env[?(@.name=='RAFTUDP_LOG_FORMAT')].value}")
IFS='|' read -r whose scale ready class size running_format <<<"$seen"
[[ $running_format != text ]] || log_format=${log_format:-text}
[[ -z $whose || $whose == ss/raftudp-replica ]] \
  || die "the namespace $namespace has a StatefulSet ss that is not raftudp's: choose another --namespace"
if [[ -n $helm_values ]]; then
  [[ -n $whose ]] || die "there is no cluster in the namespace $namespace: name its --namespace"
  print_helm_values
  exit 0
fi
doing='asking whether Helm manages the cluster'
release=$(kubectl_here get configmap raftudp-settings --ignore-not-found \
  --output 'jsonpath={.metadata.annotations.meta\.helm\.sh/release-name}')
[[ -z $release ]] || die "Helm manages this cluster; nothing was changed. Use:
  helm upgrade -n $namespace $release deploy/chart --reset-then-reuse-values"
if [[ -n $client ]]; then
  [[ -n $whose ]] || die "there is no cluster in the namespace $namespace: deploy one first, without --client"
  replicas=$scale
  restore_client
  echo "next: kubectl exec$in_namespace c1 -ti -- raftudp-shell"
  exit 0
fi
pods=''
if [[ -n $whose ]]; then
  doing='asking which replicas run'
  pods=$(pods_seen)
fi
if [[ -z $force && ${ready:-0} -lt ${scale:-0} ]] && ! only_broken_ones_are_unready "$pods" "${ready:-0}" "$scale"; then
  doing='asking whether the cluster was created'
  marker=$(kubectl_here get configmap raftudp-marker --ignore-not-found --output 'jsonpath={.data.marker}')
  if [[ -n $marker ]]; then
    say "only ${ready:-0} of $scale replicas are Ready, and a deployment would replace them. One of them may have the only copy of the data. Wait until all are Ready, or deploy anyway with --force. This shows what helps:
  kubectl exec$in_namespace $(pod_for_commands "$pods") -ti -- raftudp-shell -c status"
    advise_on_memory "$pods"
    replicas=$scale
    restore_client
    exit 1
  fi
fi
doing='asking for volumes'
# `helm uninstall raftudp` keeps a key and a marker that have the same names as ours.
of_helm=$(kubectl_here get persistentvolumeclaims --selector app=raftudp --output name)
[[ -n $whose || $of_helm != */raft-raftudp-[0-9]* ]] \
  || die "key and marker in the namespace $namespace belong to the volumes of the Helm release raftudp; nothing was changed. To use or delete them, see raftudp/docs/guides/kubernetes/helm.md#remove"
claims=$(claims_seen)
classes=''
if [[ -n $volumes$claims ]]; then
  # The owner of a namespace may lack the right to list them.
  classes=$(storage_classes 2>/dev/null) || classes=$UNKNOWN
fi
if are_impossible "$claims" "$classes"; then
  [[ -z $volumes ]] || check_storage_class "$classes"
  remove_impossible_claims "$claims"
  whose='' claims='' pods=''
fi
if [[ -z $whose ]]; then
  doing='asking for pods that are left'
  left=$(kubectl_here get pods --selector app=rep --output \
    'jsonpath={range .items[?(@.metadata.deletionTimestamp)]}{.metadata.name} {end}')
  [[ ! $left =~ (^| )ss-[0-9]+\  ]] || die "pods of an earlier deployment are still ending (${left% }), in which new ones would have no place: wait until they are gone, or end them now with deploy/undeploy.sh --namespace $namespace"
  # What was kept stays as it was: the number of replicas, and the class and size of their volumes.
  doing='asking for the settings of the earlier deployment'
  shape=$(kubectl_here get configmap raftudp-kept --ignore-not-found --output 'jsonpath={.data.shape}')
  if [[ -n $shape ]]; then
    IFS='|' read -r scale class size <<<"$shape"
  else
    IFS='|' read -r _ _ class size <<<"$claims"
  fi
fi
replicas=${replicas:-${scale:-3}}
if [[ -n $volumes && -n $whose$claims ]]; then
  [[ -n $size ]] || die "the replicas that are there have no volumes, and can't be given any: keep the data by 'raftudp backup', remove them with deploy/undeploy.sh --namespace $namespace, deploy with --volumes, and restore"
  [[ ${storage_class:-$class}/$(bytes_of "${volume_size:-$size}") == "$class/$(bytes_of "$size")" ]] \
    || die "the volumes that are there have the storage class ${class:-(default)} and the size $size, which can't be changed here: leave these options out, or see raftudp/docs/guides/kubernetes/scale.md#enlarge-the-volumes"
  storage_class=$class volume_size=$size
elif [[ -n $volumes ]]; then
  check_storage_class "$classes"
fi
[[ -n $volumes || -z $claims ]] || die "the volumes of an earlier deployment are there, and replicas without them would take all data for lost: give --volumes, or remove them with deploy/undeploy.sh --namespace $namespace --purge"
check_all_members_start
check_no_release_is_skipped "$pods"

[[ -z $build ]] || command -v docker >/dev/null || die 'docker is not installed; --no-build takes images that are published'
# An attestation changes the digest in each build, so an unchanged deployment would restart all pods.
export BUILDX_NO_DEFAULT_ATTESTATIONS=1
for image in servidor cliente; do
  full=$registry/$image:$tag
  if [[ -n $build ]]; then
    say "building and pushing $full"
    doing="building $full"
    # shellcheck disable=SC2086  # several words are meant
    docker build --quiet ${DOCKER_BUILD_OPTIONS:-} ${base:+--build-arg "BASE=$base"} \
      --target "$image" --tag "$full" "$here/.." >/dev/null
    doing="pushing $full"
    docker push --quiet "$full" >/dev/null
  elif ! docker pull --quiet "$full" >/dev/null 2>"$work/pull"; then
    ! grep -Eiq 'manifest.*(unknown|not found)|name unknown' "$work/pull" \
      || die "the registry has no image $full; nothing was changed. Correct --registry and --tag, or leave out --no-build to build it"
    say "$full can't be pulled to this machine, so its digest is not known: replicas that run it by that are restarted"
    continue
  fi
  doing="asking for the digest of $full"
  docker inspect --format '{{range .RepoDigests}}{{println .}}{{end}}' "$full" \
    | sed -n "s|^$registry/$image@||p" | head -n 1 >"$work/$image.digest"
done
check_upgrade_keeps_data

render_to "$work/all.yaml"
if [[ $namespace != default ]] && ! kubectl get namespace "$namespace" >/dev/null 2>&1; then
  doing="creating the namespace $namespace"
  kubectl create namespace "$namespace" >/dev/null
fi
# A Job can't be changed. They do nothing where their work is done.
doing='removing the Jobs of an earlier run'
kubectl_here delete job raftudp-key raftudp-founding raftudp-budget --ignore-not-found >/dev/null
if [[ -n $whose ]]; then restore_key "$pods"; else restore_settings; fi
# This follows restore_settings, which brings back the limit of an earlier deployment.
keep_higher_memory_limit "$work/all.yaml" StatefulSet ss servidor
keep_higher_memory_limit "$work/all.yaml" Deployment raftudp-http gateway
[[ -z $memory_patches ]] || render_to "$work/all.yaml"
# A pod that has not started may still start its earlier image, and be Ready with it for a moment.
keep_client_only_if Running Unknown
keep_client_only_if_it_fits "$work/all.yaml"
say "applying the manifests: $replicas replicas in the namespace $namespace"
doing='applying the manifests' is_rolling_out=yes
kubectl apply -f "$work/all.yaml" >/dev/null
kubectl_here delete configmap raftudp-kept --ignore-not-found >/dev/null

tell_why_not() {
  kubectl_here get pods >&2 || true
  kubectl_here get events --field-selector involvedObject.name=ss,type=Warning >&2 || true
  kubectl_here logs job/raftudp-founding --tail=5 >&2 || true
  advise_on_memory "$(pods_seen)"
}
wait_for() { # wait_for WHAT COMMAND...
  doing="waiting for $1, $timeout s"
  shift
  "$@" >/dev/null || { tell_why_not; return 1; }
}
if ((replicas == 0)); then
  doing='asking for the members'
  last=$(last_member)
  say 'done; the StatefulSet is scaled to 0, so no replica runs'
  echo "next: kubectl scale$in_namespace statefulset ss --replicas=$((${last:-2} + 1))"
  exit 0
fi
say 'waiting until the cluster is created and all replicas are Ready'
wait_for 'the creation of the cluster' kubectl_here wait --for=condition=complete job/raftudp-founding "--timeout=${timeout}s"
# Before the rollout, which may take long: Kubernetes removes a Job 15 minutes after its end.
wait_for 'the disruption budget' kubectl_here wait --for=condition=complete job/raftudp-budget "--timeout=${timeout}s"
wait_for 'the replicas' kubectl_here rollout status statefulset/ss "--timeout=${timeout}s"
wait_for 'the gateway' kubectl_here rollout status deployment/raftudp-http "--timeout=${timeout}s"
wait_for 'the pod that writes the application key' kubectl_here rollout status deployment/raftudp-secrets "--timeout=${timeout}s"
wait_for 'the client' wait_for_client
doing='removing the pods of the Jobs, whose work is done'
kubectl_here delete --ignore-not-found pods --wait=false --field-selector status.phase=Succeeded \
  --selector 'app in (raftudp-key, raftudp-founding, raftudp-budget)' >/dev/null

say 'done; see it with: kubectl get pods'"$in_namespace"
[[ -n $volumes ]] || say 'the data is only in memory, and is lost if most replicas are killed at once; a new deployment with --volumes keeps it on disk'
echo "next: kubectl exec$in_namespace c1 -ti -- raftudp-shell"
