#!/usr/bin/env bash
# Removes what deployCluster.sh deployed: see --help.
set -Eeuo pipefail

namespace=default purge=''

usage() {
  cat <<EOF
usage: deploy/undeploy.sh [OPTION...]

Removes raftudp from the cluster that kubectl points to. What replicas hold in memory alone is gone
then. Where they have volumes, these are kept with the key, the marker and the replicas' settings, and
deployCluster.sh --volumes goes on with them. Run again it changes nothing. The namespace and the
images stay. Nightly backups stop, and their volume stays, even with --purge.

  --namespace NAME    where it was deployed (default: $namespace)
  --purge             remove volumes, key, marker and settings too: the replicas' data is gone
  --help              this

Example: deploy/undeploy.sh --namespace raft
EOF
}

say() { echo "undeploy: $*" >&2; }
die() { say "$*"; exit 1; }
wrong() { say "$*; see --help"; exit 2; }
trap 'say "stopped at: $doing (see the error above)"' ERR
doing='reading the options'

while (($#)); do
  case $1 in
    --namespace)
      [[ $# -ge 2 && -n $2 ]] || wrong "$1 needs a value"
      namespace=$2
      shift 2
      ;;
    --purge) purge=yes; shift ;;
    --help | -h) usage; exit 0 ;;
    *) wrong "unknown option $1" ;;
  esac
done
command -v kubectl >/dev/null || die 'kubectl is not installed'
kubectl_here() { kubectl --namespace "$namespace" "$@"; }
remove() { kubectl_here delete --ignore-not-found "$@"; }
# What the StatefulSet ss makes, by name: the label app=rep may be on others' objects too.
made_by_ss() { # made_by_ss KIND BEGINNING [OUTPUT]
  local labelled
  labelled=$(kubectl_here get "$1" --selector app=rep --output "${3:-name}")
  grep -E "/$2-[0-9]+\$" <<<"$labelled" || true
}
remove_those() { # remove_those "KIND/NAME ..." OPTION...
  local names=$1
  shift
  # shellcheck disable=SC2086  # several words are meant
  [[ -z $names ]] || remove $names "$@"
}

doing='asking the cluster that kubectl points to'
kubectl get --raw /version >/dev/null
doing='asking whose StatefulSet ss is'
whose=$(kubectl_here get statefulset ss --ignore-not-found \
  --output 'jsonpath={.metadata.name}/{.spec.template.spec.serviceAccountName}')
[[ -z $whose || $whose == ss/raftudp-replica ]] \
  || die "the namespace $namespace has a StatefulSet ss that is not raftudp's; nothing was removed"
doing='asking whether Helm manages the cluster'
release=$(kubectl_here get configmap raftudp-settings --ignore-not-found \
  --output 'jsonpath={.metadata.annotations.meta\.helm\.sh/release-name}')
[[ -z $release ]] || die "Helm manages this cluster; nothing was changed. Use:
  helm uninstall -n $namespace $release"
doing='asking for volumes'
# `helm uninstall raftudp` keeps a key and a marker that have the same names as ours.
of_helm=$(kubectl_here get persistentvolumeclaims --selector app=raftudp --output name)
[[ $of_helm != */raft-raftudp-[0-9]* ]] \
  || die "key and marker in the namespace $namespace belong to the volumes of the Helm release raftudp; nothing was changed. To use or delete them, see raftudp/docs/guides/kubernetes/helm.md#remove"
claims=$(made_by_ss persistentvolumeclaims raft-ss)
backups=$(kubectl_here get persistentvolumeclaim raftudp-backups --ignore-not-found --output name)

if [[ -n $claims && -z $purge && -n $whose ]]; then
  doing='keeping the settings of the replicas'
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  # Number of replicas, storage class and size: the last two can't be changed.
  claim='.spec.volumeClaimTemplates[0].spec'
  shape=$(kubectl_here get statefulset ss --output \
    "jsonpath={.spec.replicas}|{$claim.storageClassName}|{$claim.resources.requests.storage}")
  kubectl_here get statefulset ss --output json >"$work/now.json"
  # As a StatefulSet that can be created, and starts no pod before the manifests are applied to it.
  kubectl patch --local -f "$work/now.json" --type merge --output json --patch '{"metadata": {"uid": null,
    "resourceVersion": null, "generation": null, "managedFields": null}, "spec": {"replicas": 0}, "status": null}' \
    >"$work/kept.json"
  remove configmap raftudp-kept
  kubectl_here create configmap raftudp-kept --from-literal=shape="$shape" --from-file=stateful-set="$work/kept.json" >/dev/null
fi

say "removing raftudp from the namespace $namespace"
doing='stopping the nightly backups'
remove cronjob raftudp-backup # Kubernetes removes its Jobs too
remove job raftudp-expect
doing='removing the replicas'
# Without --cascade=orphan, a retention policy of the StatefulSet could delete the volumes.
remove statefulset ss --cascade=orphan
# A pod that was deleted earlier may wait for a week, and the kubelet ignores a second grace period.
waiting=$(made_by_ss pods ss 'jsonpath={range .items[?(@.metadata.deletionTimestamp)]}pod/{.metadata.name}{"\n"}{end}')
for pod in $waiting; do
  say "ending $pod, which waits to stop"
  # The delay lets `kubectl exec` end before its container does. It fails if the pod has just ended.
  kubectl_here exec "$pod" --container servidor -- sh -c '(sleep 1; kill -9 -1) >/dev/null 2>&1 &' \
    || say "could not end $pod; waiting until it is gone"
done
# Nobody is left to wait for: not even the time that a stop takes is needed.
pods=$(made_by_ss pods ss)
remove_those "$pods" --grace-period=1
doing='removing the rest'
remove pods --selector raftudp-client=true --field-selector metadata.name=c1
remove job raftudp-key raftudp-founding raftudp-budget
remove deployment raftudp-http raftudp-secrets
remove service ss-service raftudp-http
remove networkpolicy raftudp
remove poddisruptionbudget raftudp raftudp-http raftudp-etcd
remove rolebinding raftudp-replica raftudp-operator raftudp-founding raftudp-key raftudp-budget
remove role raftudp-replica raftudp-operator raftudp-founding raftudp-key raftudp-budget
remove serviceaccount raftudp-replica raftudp-operator raftudp-key raftudp-budget
remove configmap raftudp-settings
[[ -z $backups ]] || say "the backups are kept, but no new ones are made until you apply backup.yaml again. To delete them:
  kubectl delete -n $namespace pvc raftudp-backups"
if [[ -n $claims && -z $purge ]]; then
  say 'volumes, key, marker and settings are kept; --purge removes them too'
  exit 0
fi
doing='removing volumes, key and marker'
remove_those "$claims"
remove configmap raftudp-marker raftudp-kept
remove secret raftudp-key raftudp-application-key raftudp-admin-token
say "all${backups:+ but the backups} is removed"
