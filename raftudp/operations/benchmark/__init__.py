"""`raftudp benchmark`: puts load on a running cluster and measures latencies.

Reading order: `latencies` (stores the measured times), `workload` (chooses the operations), `load`
(the event loop), `report` (output). The command is `raftudp.cli.benchmark`.
"""
