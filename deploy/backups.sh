#!/usr/bin/env bash
# Lists, fetches and restores the nightly backups of a cluster on Kubernetes: see --help.
set -Eeuo pipefail

namespace=default name='' timeout=300

usage() {
  cat <<EOF
usage: deploy/backups.sh [OPTION...] list
       deploy/backups.sh [OPTION...] fetch BACKUP [FILE]
       deploy/backups.sh [OPTION...] restore BACKUP [OPTION OF raftudp restore...]

Works with the nightly backups on the volume of a cluster, with Helm or without. It needs only
kubectl. It starts a pod that has the volume, and removes it at the end.

  list      check each backup, and show when it was made and how many keys it has
  fetch     copy one to FILE on this machine (default: its own name)
  restore   load one into the cluster. If that has other data, it shows the changes, asks, and
            first saves the present data on the volume. If it is interrupted, run it again

BACKUP is a name that 'list' shows, or 'latest'.

  --namespace NAME    of the cluster (default: $namespace)
  --name NAME         if the namespace has several clusters: such as orders-raftudp
  --timeout SECONDS   how long to wait for the pod, such as 90s or 5m (default: $timeout)
  --help              this

Example: deploy/backups.sh --namespace raft restore latest
EOF
}

say() { echo "backups: $*" >&2; }
die() { say "$*"; exit 1; }
wrong() { say "$*; see --help"; exit 2; }
trap 'say "stopped at: $doing (see the error above)"' ERR
doing='reading the options'

while [[ ${1:-} == -* ]]; do
  case $1 in
    --namespace | --name | --timeout)
      [[ $# -ge 2 && -n $2 ]] || wrong "$1 needs a value"
      declare "${1#--}=$2"
      shift 2
      ;;
    --help | -h) usage; exit 0 ;;
    *) wrong "unknown option $1" ;;
  esac
done
action=${1:-} backup=${2:-}
case $action in
  list) (($# == 1)) || wrong 'list takes nothing else; options come before it' ;;
  fetch) (($# == 2 || $# == 3)) || wrong 'fetch takes a backup, and optionally a file' ;;
  restore) (($# >= 2)) || wrong "restore needs a backup, or 'latest'" ;;
  *) wrong 'say list, fetch or restore' ;;
esac
[[ $action == list || $backup =~ ^[A-Za-z0-9][A-Za-z0-9._-]*$ ]] || wrong "$backup is no name of a backup"
# A copy of this script works without the rest of its folder, unless the timeout has units.
if [[ ! $timeout =~ ^[1-9][0-9]{0,4}$ ]]; then
  durations=$(dirname "${BASH_SOURCE[0]}")/durations.bash
  [[ -f $durations ]] || wrong "--timeout $timeout: a number of seconds, because units need $durations"
  # shellcheck source=deploy/durations.bash
  source "$durations"
  seconds=$(seconds_of "$timeout") || wrong "--timeout $timeout: a whole number of seconds up to 99999, such as 300, 90s or 5m"
  timeout=$seconds
fi
command -v kubectl >/dev/null || die 'kubectl is not installed'
kubectl_here() { kubectl --namespace "$namespace" "$@"; }

doing='looking for the CronJob that takes the backups'
found=$(kubectl_here get cronjobs --output \
  'jsonpath={range .items[?(@.spec.jobTemplate.spec.template.metadata.labels.raftudp-client)]}{.metadata.name}{"\n"}{end}')
clusters=$(sed -n 's/-backup$//p' <<<"$found" | paste -s -d ' ' -)
[[ -n $clusters ]] || die "no cluster in the namespace $namespace takes nightly backups. Name its --namespace. If the cluster was removed, install it again with the same name and with backups: the volume was kept"
[[ -n $name || $clusters == *' '* ]] || name=$clusters
[[ -n $name && " $clusters " == *" $name "* ]] || die "choose a cluster with --name: $clusters"

# The pod of the CronJob has the volume, the key and the user's placement. Here it only waits. For a
# restore it also gets the marker, with the account that may change it. Only its first container stays,
# because restic's image may not be available.
pod=/spec/template/spec
changes='{"op": "add", "path": "/metadata/ownerReferences", "value": []},
  {"op": "add", "path": "/spec/backoffLimit", "value": 0},
  {"op": "add", "path": "/spec/activeDeadlineSeconds", "value": 86400},
  {"op": "add", "path": "/spec/ttlSecondsAfterFinished", "value": 60},
  {"op": "add", "path": "'$pod'/terminationGracePeriodSeconds", "value": 1},
  {"op": "add", "path": "'$pod'/initContainers", "value": []},
  {"op": "move", "from": "'$pod'/containers/0", "path": "/first"},
  {"op": "add", "path": "'$pod'/containers", "value": []},
  {"op": "move", "from": "/first", "path": "'$pod'/containers/-"},
  {"op": "add", "path": "'$pod'/containers/0/command", "value": ["sleep", "infinity"]}'
[[ $action != restore ]] || changes+=',
  {"op": "add", "path": "'$pod'/serviceAccountName", "value": "'$name'-operator"},
  {"op": "add", "path": "'$pod'/automountServiceAccountToken", "value": true},
  {"op": "add", "path": "'$pod'/containers/0/env/-",
   "value": {"name": "RAFTUDP_MARKER", "value": "configmap:'$namespace/$name'-marker"}}'
job=$name-files-$RANDOM part=''
clean_up() {
  [[ -z $part ]] || rm -f -- "$part"
  kubectl_here delete job "$job" --ignore-not-found --wait=false >/dev/null
}
trap clean_up EXIT
doing='starting a pod with the volume'
kubectl_here create job "$job" "--from=cronjob/$name-backup" --dry-run=client --output json \
  | kubectl patch --local -f - --type json --patch "[$changes]" --output json \
  | kubectl_here create -f - >/dev/null
deadline=$((SECONDS + timeout)) running=''
until [[ -n $running ]]; do
  ((SECONDS < deadline)) || {
    kubectl_here describe pods --selector "job-name=$job" | sed -n '/^Events:/,$p' >&2
    die "the pod with the volume did not start within $timeout s. A backup that runs on another node may still use the volume"
  }
  sleep 1
  running=$(kubectl_here get pods --selector "job-name=$job" --field-selector status.phase=Running --output name)
done
in_pod() { kubectl_here exec "$running" --container backup -- "$@"; }

doing='reading the volume'
names=$(in_pod ls -1 /backups | grep -v '^lost+found$' || true)
[[ -n $names ]] || die "the volume $name-backups has no backup yet. To take one now:
  kubectl create job -n $namespace --from=cronjob/$name-backup backup-now"
if [[ $action == list ]]; then
  # shellcheck disable=SC2016,SC2086  # the shell of the pod expands these, and several names are meant
  in_pod sh -c 'cd /backups && for file; do
    facts=$(raftudp inspect "$file" 2>&1) && facts=$(echo "$facts" | sed -n "s/^backup *complete; //p; s/^cluster *\([0-9a-f]*\).*/of the cluster \1/p" | paste -s -d " " -)
    echo "$file  $facts"
  done' sh $names
  exit 0
fi
if [[ $backup == latest ]]; then
  backup=$(grep '^raftudp-' <<<"$names" | sort | tail -n 1)
  [[ $backup != *.not-uploaded-* ]] || die "the latest backup, $backup, was not uploaded, and may be that of a new, empty cluster. Run 'list', and give a name in place of 'latest'"
fi
grep -Fqx -- "$backup" <<<"$names" || die "there is no backup $backup. The volume has:
$names"

if [[ $action == fetch ]]; then
  file=${3:-$backup}
  [[ ! -e $file ]] || die "$file exists already; name another file"
  doing="copying $backup"
  in_pod raftudp inspect "/backups/$backup" >&2
  part=$(mktemp -- "$file.XXXXXX")
  in_pod cat "/backups/$backup" >"$part"
  # A broken connection can end `kubectl exec` early without an error.
  [[ $(in_pod cksum "/backups/$backup") == "$(cksum <"$part") "* ]] || die 'the copy is not complete; run this again'
  mv -- "$part" "$file"
  echo "$file"
else
  terminal=''
  [[ ! -t 0 || ! -t 2 ]] || terminal=-ti
  trap - ERR # `raftudp restore` explains its own errors
  kubectl_here exec $terminal "$running" --container backup -- raftudp restore "/backups/$backup" "${@:3}" && exit
  status=$?
  if [[ $* != *--after-total-loss* ]]; then
    lost=$(in_pod raftudp why --json 2>/dev/null | sed -n 's/.*--after-total-loss \([0-9a-f]\{32\}\).*/\1/p') || true
    [[ -z $lost ]] || say "all replicas are empty. To replace the lost cluster, run this script again, and add at the end:
  --after-total-loss $lost --yes $lost"
  fi
  exit "$status"
fi
