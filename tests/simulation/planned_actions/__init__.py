"""Runs in which an operator's actions on Kubernetes overlap. See
tests/simulation/planned_actions/README.md.
"""
