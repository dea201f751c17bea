"""Scripts that drive servers by hand, and the scenes that are written with them."""
