"""Tokens and their rights. See raftudp/docs/tokens.md."""
