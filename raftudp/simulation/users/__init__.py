"""Programs and administrators that use a simulated cluster, and check what they get."""
