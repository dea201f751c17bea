"""What the HTTP gateway and the etcd gateway share. See raftudp/gateways/shared/README.md."""
