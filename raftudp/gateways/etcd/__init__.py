"""The etcd gateway, which translates calls of etcd's API into requests to a raftudp cluster."""
