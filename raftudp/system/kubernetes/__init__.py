"""Calls to the API server of Kubernetes: pods, Secrets, ConfigMaps and the disruption budget."""
