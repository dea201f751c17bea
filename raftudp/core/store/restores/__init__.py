"""A restore: its commands, the data that waits beside the keys, and the switch to it."""
