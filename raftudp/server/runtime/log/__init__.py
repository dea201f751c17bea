"""The lines that a replica writes to standard output."""
