"""How `--marker` names a ConfigMap."""

from typing import Final

CONFIG_MAP: Final = "configmap:"
"""The prefix of a `--marker` value that names a ConfigMap instead of a file, as in
`configmap:NAMESPACE/NAME`.
"""
METAVAR: Final = "FILE|configmap:NAMESPACE/NAME"


def namespace_of(place: str | None) -> str | None:
    """The namespace in a marker location of the form `configmap:NAMESPACE/NAME`; None for any other
    location.
    """
    if place is None or not place.startswith(CONFIG_MAP):
        return None
    return place.removeprefix(CONFIG_MAP).partition("/")[0]
