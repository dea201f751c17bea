"""Runs a parsed command against the cluster."""
