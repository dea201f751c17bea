"""Builds the replica process from its parts: core, store, messages, disk and network."""
