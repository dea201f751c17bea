# shellcheck shell=bash disable=SC2034,SC2154  # some variables are those of the script
# Read by deployCluster.sh: describes the running cluster as values for the Helm chart.

of_replicas() { # of_replicas JSONPATH
  kubectl_here get statefulset ss --output "jsonpath=$1"
}

print_helm_values() {
  local pod='.spec.template.spec' image field value
  local container="$pod.containers[0]"
  doing='asking for the settings of the replicas'
  image=$(of_replicas "{$container.image}")
  echo 'scriptNames: true'
  echo "replicaCount: $scale"
  if [[ $image == *@* ]]; then
    echo "image: {repository: '${image%@*}', digest: '${image#*@}'}"
  elif [[ ${image##*/} == *:* ]]; then
    echo "image: {repository: '${image%:*}', tag: '${image##*:}'}"
  else
    echo "image: {repository: '$image', tag: ''}"
  fi
  if [[ -n $size ]]; then
    echo "persistence: {enabled: true, storageClass: '$class', size: '$size'}"
  else
    echo 'persistence: {enabled: false}'
  fi
  for field in 'containers[0].resources' imagePullSecrets nodeSelector tolerations priorityClassName \
    affinity topologySpreadConstraints; do
    value=$(of_replicas "{$pod.$field}")
    [[ -z $value ]] || echo "${field#*.}: $value"
  done
  # All variables except those that the chart sets from names and other values.
  echo 'extraEnv:'
  of_replicas "{range $container.env[*]}  - {@}{'\n'}{end}" \
    | grep -Ev '^ *- \{"name":"(NAMESPACE|POD_UID|RAFTUDP_(NAME|ADDRESS|SERVERS|LISTEN|HTTP|KEY_FILE|MARKER|DATA_DIRECTORY))"'
}
