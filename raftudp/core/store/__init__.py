"""The replicated state machine. It is deterministic and does no I/O.

`commands` defines its commands and results. `keys.key_value_store` holds the keys, using
`keys.ordered_records`, and records their changes in `keys.history`. `sessions` ensures that each
write is applied only once. `state_machine` applies the log to both.
`slices` defines the parts in which its state is read out and loaded.
"""
