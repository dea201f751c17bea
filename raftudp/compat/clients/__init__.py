"""The client protocol of versions up to 0.6.0. See README.md."""
