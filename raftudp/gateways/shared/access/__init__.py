"""Tokens and their rights. See raftudp/docs/guides/secure/tokens.md."""
