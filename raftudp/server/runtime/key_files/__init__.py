"""Creates and reads the shared key of a cluster."""
