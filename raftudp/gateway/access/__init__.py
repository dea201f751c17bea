"""Tokens for the HTTP gateway, and their rights. See raftudp/docs/tokens.md."""
