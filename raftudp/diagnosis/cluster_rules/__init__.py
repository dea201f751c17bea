"""The rules that diagnose a cluster, divided by its situation. Begin with `order.py`."""
