"""What a request must pass: rights, the audit log, the data limit, a pending restore."""
