"""Real programs under random faults and administration. See README.md."""
