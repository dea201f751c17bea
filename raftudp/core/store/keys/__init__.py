"""Keys: their records, ranges, history and leases, and the executor of their commands."""
