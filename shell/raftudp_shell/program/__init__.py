"""Starts the shell as a program: its options, its client and its exit status."""
