"""Runs with an operator who never declares a server gone. See
tests/simulation/cautious_recovery/README.md.
"""
