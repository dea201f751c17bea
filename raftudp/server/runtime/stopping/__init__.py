"""When and how a replica's process ends."""
