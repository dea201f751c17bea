#!/usr/bin/env bash
# A Kubernetes cluster of kind, and beside it a registry for images: see --help.
set -Eeuo pipefail

name=raftudp workers=4 port=5001 image=''
registry=kind-registry

usage() {
  cat <<EOF
usage: deploy/kind-with-registry.sh [OPTION...]

Starts a cluster of kind with one control plane and $workers workers, and a registry for images at
localhost:$port that the cluster pulls from. What runs already is left as it is.

  --name NAME      the cluster's name (default: $name)
  --workers N      how many workers (default: $workers)
  --port PORT      the registry's port on this machine (default: $port)
  --image IMAGE    the nodes' image, which decides the version of Kubernetes (default: kind's own)
  --help           this

Example: deploy/kind-with-registry.sh && deploy/deployCluster.sh
Needs docker, kind and kubectl. To remove all of it: kind delete cluster --name $name; docker rm -f -v $registry
EOF
}

say() { echo "kind-with-registry: $*" >&2; }
die() { say "$*"; exit 1; }
wrong() { say "$*; see --help"; exit 2; }
trap 'say "stopped at: $doing (see the error above)"' ERR
doing='reading the options'

while (($#)); do
  case $1 in
    --name | --workers | --port | --image)
      [[ $# -ge 2 && -n $2 ]] || wrong "$1 needs a value"
      declare "${1#--}=$2"
      shift 2
      ;;
    --help | -h) usage; exit 0 ;;
    *) wrong "unknown option $1" ;;
  esac
done
[[ $name =~ ^[[:lower:][:digit:].-]+$ ]] || wrong "--name $name: kind allows only lower-case letters, digits, . and -"
[[ $workers =~ ^[1-9][0-9]?$ ]] || wrong "--workers $workers: a number from 1 to 99"
[[ $port =~ ^[1-9][0-9]{0,4}$ && $port -le 65535 ]] || wrong "--port $port: a number from 1 to 65535"
for tool in docker kind kubectl; do
  command -v "$tool" >/dev/null || die "$tool is not installed"
done

doing='asking the Docker engine'
docker info >/dev/null
state=$(docker inspect --format '{{.State.Running}}' "$registry" 2>/dev/null || true)
if [[ -n $state ]]; then
  doing="asking for the port of the registry $registry"
  # Unlike `docker port`, this also works for a stopped container.
  ports=$(docker inspect --format '{{range .HostConfig.PortBindings}}{{range .}}{{.HostPort}} {{end}}{{end}}' "$registry")
  read -r present_port _ <<<"$ports"
  [[ -z $present_port || " $ports " == *" $port "* ]] \
    || die "the registry $registry exists with the port $present_port, not $port; nothing was changed. Use --port $present_port, or first remove the registry and its images:
  docker rm -f -v $registry"
fi
case $state in
  true) say "the registry $registry runs already" ;;
  false)
    doing="starting the registry $registry again"
    docker start "$registry" >/dev/null
    say "started the registry $registry again"
    ;;
  *)
    doing="starting the registry $registry"
    docker run --detach --restart=always --publish "127.0.0.1:$port:5000" --network bridge \
      --name "$registry" registry:3 >/dev/null
    say "started the registry $registry at localhost:$port"
    ;;
esac

doing='asking kind for its clusters'
clusters=$(kind get clusters 2>/dev/null)
if grep -qx -- "$name" <<<"$clusters"; then
  say "the cluster $name is there already"
  doing='asking whether its nodes run'
  stopped=''
  for node in $(kind get nodes --name "$name"); do
    [[ $(docker inspect --format '{{.State.Running}}' "$node") != false ]] || stopped+=" $node"
  done
  [[ -z $stopped ]] || die "its nodes are stopped, as after a restart of Docker. Start them, and run this script again once the API server answers:
  docker start$stopped
Or delete the cluster with all its data, and run this script again:
  kind delete cluster --name $name"

  doing="pointing kubectl to kind-$name"
  # The kubeconfig may lack the cluster. kind adds it, and makes it the current one.
  kubectl config use-context "kind-$name" >/dev/null 2>&1 || kind export kubeconfig --name "$name"
else
  doing="creating the cluster $name"
  {
    echo 'kind: Cluster'
    echo 'apiVersion: kind.x-k8s.io/v1alpha4'
    echo 'containerdConfigPatches:'
    echo '  - |-'
    echo '    [plugins."io.containerd.grpc.v1.cri".registry]'
    echo '      config_path = "/etc/containerd/certs.d"'
    echo 'nodes:'
    echo '  - role: control-plane'
    for ((i = 0; i < workers; i++)); do echo '  - role: worker'; done
  } | kind create cluster --name "$name" ${image:+--image "$image"} --config=- || {
    say "stopped at: $doing (see the error above)"
    ((workers == 1)) || say "if that error says that a node did not start or join, the limit of inotify instances may be too low. Then use --workers 1, or raise the limit on the machine that runs Docker:
  sudo sysctl fs.inotify.max_user_instances=512"
    exit 1
  }
fi

# On a node, localhost is the node: its containerd is told where the registry really is.
doing='telling the nodes where the registry is'
nodes=$(kind get nodes --name "$name")
[[ -n $nodes ]] || die "the cluster $name has no nodes; remove it: kind delete cluster --name $name"
for node in $nodes; do
  docker exec "$node" mkdir -p "/etc/containerd/certs.d/localhost:$port"
  docker exec -i "$node" cp /dev/stdin "/etc/containerd/certs.d/localhost:$port/hosts.toml" \
    <<<"[host.\"http://$registry:5000\"]"
done

doing='connecting the registry with the cluster'
networks=$(docker inspect --format '{{json .NetworkSettings.Networks}}' "$registry")
[[ $networks == *'"kind"'* ]] || docker network connect kind "$registry"

# Tells other tools of the registry (KEP-1755).
doing='telling of the registry in the cluster'
kubectl --context "kind-$name" apply -f - >/dev/null <<EOF
apiVersion: v1
kind: ConfigMap
metadata:
  name: local-registry-hosting
  namespace: kube-public
data:
  localRegistryHosting.v1: |
    host: "localhost:$port"
    help: "https://kind.sigs.k8s.io/docs/user/local-registry/"
EOF
say "ready: kubectl points to kind-$name, images go to localhost:$port"
echo "next: deploy/deployCluster.sh --registry localhost:$port"
