"""Locks, leader election and presence, built on keys that expire."""
