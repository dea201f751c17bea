"""Readers and writers for the file formats of `import` and `export`."""
