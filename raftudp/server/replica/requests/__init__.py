"""Writes, reads and watches of clients, from their arrival to their answer."""
