"""A server for etcd's v3 API. It translates each call into a request of the client."""
