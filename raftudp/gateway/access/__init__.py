"""Tokens for the HTTP gateway, and their rights. See raftudp/gateway/access/README.md."""
