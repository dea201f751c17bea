"""Scripted sequences of events that break simpler designs, and that the current design must
pass.
"""
