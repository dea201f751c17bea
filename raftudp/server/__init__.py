"""A replica, and the process that runs it."""
