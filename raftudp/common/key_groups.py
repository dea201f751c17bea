"""Groups keys by their first part, for `du` and for previews of changes."""

import re
from collections.abc import Iterable
from typing import Final

SEPARATORS: Final = b"/:"
GROUPS_SHOWN: Final = 20


def group_pattern(prefix: bytes, separators: bytes = SEPARATORS) -> re.Pattern[bytes]:
    """Compile a pattern that matches `prefix` and the next part of a key, including the separator
    that ends this part.
    """
    ends = re.escape(separators)
    # Leading separators are skipped, because `/` would be the only prefix of most stores of etcd.
    return re.compile(b"%b[%b]*+[^%b]++[%b]" % (re.escape(prefix), ends, ends, ends))


def group_of(key: bytes, pattern: re.Pattern[bytes]) -> bytes:
    """Return the prefix under which a key is counted, or the key itself if `pattern` does not
    match.
    """
    found = pattern.match(key)
    return found[0] if found else key


def groups_of(keys: Iterable[bytes], pattern: re.Pattern[bytes]) -> list[bytes]:
    """`group_of` for many keys, without a call for each."""
    return [found[0] if (found := pattern.match(key)) else key for key in keys]
