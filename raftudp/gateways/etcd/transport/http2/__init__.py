"""The server's half of HTTP/2 (RFC 9113), without I/O."""
