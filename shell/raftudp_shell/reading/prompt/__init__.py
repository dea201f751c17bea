"""Reads lines at a terminal. Only an interactive session imports this package."""
