"""Carries the messages between simulated processes."""
