"""Reports on a cluster: status, diagnosis, comparison of replicas, and their JSON form."""
