"""Access to the outside: the disk, the network, Kubernetes and the marker file."""
