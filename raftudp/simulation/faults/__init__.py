"""Fault injection: chooses when each fault occurs, and which servers it affects."""
