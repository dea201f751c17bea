"""Reads the marker file, and keeps it current."""
