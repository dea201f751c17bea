"""UDP sockets, path MTU discovery, and the parsing and resolution of addresses."""
