"""Dispatches each etcd call to its service: the table of methods, call limits and batches."""
