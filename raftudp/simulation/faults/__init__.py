"""What decides when a fault occurs, and whom it hits."""
