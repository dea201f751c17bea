"""Logs and snapshots of earlier releases. They open for ever, so nothing here is deleted."""
