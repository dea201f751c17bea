"""Converts between datagrams and messages, and checks their senders."""
