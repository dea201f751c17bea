"""Runs of many minutes, in which long times to live meet faults. See README.md."""
