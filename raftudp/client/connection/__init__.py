"""Runs a session on a socket: the thread, name resolution and the key file."""
