"""`keyspace_of(client)`: range, put, delete, transaction, watch and leases, for both clients.

Other parts of raftudp use these calls. They are not for applications, and can change.
"""
