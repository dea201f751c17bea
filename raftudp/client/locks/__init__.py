"""Locks and leader election, built on keys that expire."""
