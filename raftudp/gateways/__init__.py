"""The processes that offer the store over HTTP and etcd's API."""
