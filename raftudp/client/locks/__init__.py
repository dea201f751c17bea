"""Locks, leader election and presence, built on keys with a time to live."""
