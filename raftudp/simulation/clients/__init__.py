"""The real client session in a simulated process, and the record of its operations."""
