"""Congestion control and loss detection for all senders. See README.md."""
