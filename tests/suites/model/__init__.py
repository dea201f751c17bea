"""A model of the consensus protocol for Spin, and its comparison with the code."""
