"""Messages, log entries and snapshots as bytes, and the encryption of datagrams."""
