"""Watches of a prefix, and mirrors that a watch keeps current."""
