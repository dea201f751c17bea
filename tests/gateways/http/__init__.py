"""The gateway's routes and rights, with a store in memory and no other process."""
