"""What the HTTP gateway and the server for etcd's API share. See raftudp/serving/README.md."""
