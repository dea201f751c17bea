"""Sets up a replica as a service of systemd: user, key, settings and units."""
