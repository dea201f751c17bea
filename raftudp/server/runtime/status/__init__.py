"""Health checks, metrics and the events of a pod."""
