"""How the version in a replica's status is compared with the previous release."""

import pytest

from raftudp.common.compat import releases
from raftudp.version import __version__
from tests.suites.released import sources


@pytest.mark.parametrize(
    ("version", "is_too_old", "is_previous"),
    [
        ("0+unknown", True, False),
        ("0.6.9", True, False),
        ("0.7.0", False, True),
        ("0.7.3", False, True),
        ("0.10.0", False, False),
        ("1.0.0", False, False),
        ("", False, False),
    ],
)
def test_the_first_two_numbers_decide(
    monkeypatch: pytest.MonkeyPatch, version: str, is_too_old: bool, is_previous: bool
) -> None:
    monkeypatch.setattr(releases, "PREVIOUS", "0.7.0")
    assert releases.is_too_old(version) == is_too_old
    assert releases.is_previous(version) == is_previous


def test_the_releases_that_are_tested_as_compatible_are_accepted() -> None:
    accepted = [one for one in (*sources.RELEASES, __version__) if not releases.is_too_old(one)]
    assert accepted == [*sources.COMPATIBLE, __version__]
