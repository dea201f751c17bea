"""etcd's messages and errors, and their forms in protobuf and JSON."""
