"""Long runs with other people's programs."""
