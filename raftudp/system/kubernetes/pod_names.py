"""The names of the pods of a StatefulSet."""

import re

_POD_NAME = re.compile(r"(?P<set>[a-z0-9.-]+)-(?P<ordinal>0|[1-9][0-9]{0,8})")


def set_and_ordinal(pod: str) -> tuple[str, int] | None:
    """Split a pod's name into its StatefulSet's name and its ordinal. Returns None if the name does
    not have that form.
    """
    found = _POD_NAME.fullmatch(pod)
    return None if found is None else (found["set"], int(found["ordinal"]))


def is_same_set(one: str, other: str) -> bool:
    """Whether two names are those of pods of one StatefulSet."""
    first = set_and_ordinal(one)
    second = set_and_ordinal(other)
    if first is None or second is None:
        return False

    first_set, _ = first
    second_set, _ = second
    return first_set == second_set
