"""The requests of the gateway. A route reads the request, asks its `Caller`, and answers."""
