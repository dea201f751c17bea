"""The marker file, which records that a cluster was created: as a file, or in a ConfigMap."""
