"""The grammar, and how a line becomes a command with its arguments."""
