"""The live page of a cluster, which the HTTP gateway serves at `/`."""
