"""The manifests and scripts, without a cluster."""
