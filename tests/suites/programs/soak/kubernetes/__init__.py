"""Kubernetes as a program of the soak test."""
