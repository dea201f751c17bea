"""Turns the bytes of a connection into calls: HTTP/2, gRPC and JSON."""
