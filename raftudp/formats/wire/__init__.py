"""The network format: client messages, the codec of all messages, and the encryption of
datagrams.
"""
