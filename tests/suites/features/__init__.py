"""Each exported name and each command, at least once. A plain `tox` runs this folder."""
