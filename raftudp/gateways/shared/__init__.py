"""What the HTTP gateway and the etcd gateway share. See raftudp/serving/README.md."""
