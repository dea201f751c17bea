"""An etcd gateway. It translates each call into a request of the client."""
