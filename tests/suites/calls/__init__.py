"""Counts the Python calls for one operation, and compares them with COUNTS.md."""
