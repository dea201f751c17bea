"""Encoding of values as bytes. The network and the disk use the same encodings."""
