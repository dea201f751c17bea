"""Runs users' own state machines."""
