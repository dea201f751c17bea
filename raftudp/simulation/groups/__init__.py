"""The users of a simulated cluster, with one group for each kind of user."""
