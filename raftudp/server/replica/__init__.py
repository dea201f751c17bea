"""One replica without I/O: core, store and requests. A process or the simulator runs it."""
