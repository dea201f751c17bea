"""Runs of many simulated minutes that test long times to live under faults. See
tests/simulation/long_times/README.md.
"""
