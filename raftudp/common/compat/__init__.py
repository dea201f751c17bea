"""The versions, levels, limits and formats of earlier releases. See README.md."""
