"""Keys, and bounds for ranges of them."""

from itertools import product

from hypothesis import strategies as st

BOUNDS = st.lists(st.sampled_from(b"\x00\x01\xfe\xff"), max_size=2).map(bytes)
KEYS = [bytes(key) for size in range(4) for key in product(b"\x00\x01\x02\xfe\xff", repeat=size)]
