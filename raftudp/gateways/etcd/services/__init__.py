"""etcd's services. Each checks a request, asks the cluster, and builds the response."""
