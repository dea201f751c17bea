"""Checks that each way to read is linearizable, unless its caller asks for a stale read."""
