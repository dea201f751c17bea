"""One application under real servers that fork their workers."""
