"""Programs that use the real `AsyncClient` in a simulated cluster. See README.md."""
