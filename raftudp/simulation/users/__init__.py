"""The clients and administrators of a simulated cluster."""
