"""Makes and loads snapshots, also for backups and for the comparison of replicas."""
