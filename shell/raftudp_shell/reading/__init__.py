"""Reads lines at the interactive prompt, and completes unfinished lines."""
