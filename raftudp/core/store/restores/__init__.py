"""Restoring a backup: the commands, the staged data, and the replacement of the store with that
data.
"""
