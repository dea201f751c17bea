"""What a service gets with each call: the caller, and the state that all calls share."""
