"""Long runs with other people's programs. Only `tox -e programs` runs them."""
