"""The consensus core: the Raft protocol. It does no I/O and uses no clock, randomness or logging of
its own.

Read `vocabulary`, `messages`, `inputs` and `outputs` first, then `state`, then `server`, which
calls all other modules.
"""
