"""Leads a call to its service: the table of methods, limits and batches."""
