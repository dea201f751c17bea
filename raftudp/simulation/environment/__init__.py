"""What simulated processes run on: the event queue, clocks, disks and links."""
