"""Simulated replica processes: how they run, store data and restart, and their release."""
