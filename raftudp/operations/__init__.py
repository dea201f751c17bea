"""What an operator does: create, install, back up, restore and measure a cluster."""
