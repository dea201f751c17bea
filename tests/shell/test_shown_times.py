"""`get --details` and the answers to writes with `--ttl` show when a key expires."""

from unittest import mock

import pytest

from raftudp import Client
from raftudp.client import calls
from raftudp.errors import NotDone
from raftudp_shell.running.lifetimes import MARGIN_NOTE
from tests.shell.running import Captured, failing, printed, printed_json


def test_details_show_the_time_that_is_left(client: Client, capsys: Captured) -> None:
    client.put("timed", "1", ttl=3_600)
    client.put("raftudp/lock/job", "me", ttl=30)
    client.increment("counter", ttl=60)
    client.put("leased", "1", lease=client.grant_lease(600, lease_id=0x1F))

    for key, left_s, ending in [
        ("timed", 3_660, f"no lease)  (expires in 1h1m; {MARGIN_NOTE})"),
        ("raftudp/lock/job", 36, f"no lease)  (expires in 36s; {MARGIN_NOTE})"),
        ("counter", 60.25, "no lease)  (expires in 1m1s)"),
        ("leased", 600.25, "(expires in 10m, with its lease 000000000000001f)"),
    ]:
        assert printed(capsys, client, f"get {key} --details").endswith(f"{ending}\n")

        (fields,) = printed_json(capsys, client, f"get {key} --details")
        assert fields["expires"] is True
        assert fields["left_s"] == pytest.approx(left_s, abs=0.1)


def test_the_details_of_a_permanent_key_need_no_further_request(
    client: Client, capsys: Captured
) -> None:
    client.put("a", "1")

    with mock.patch.object(calls, "lifetime") as lifetime:
        text = printed(capsys, client, "get a --details")
        (fields,) = printed_json(capsys, client, "get a --details")

    assert text.endswith("version 1, no lease)\n")
    assert fields["expires"] is False and "left_s" not in fields
    lifetime.assert_not_called()


def test_a_key_that_ends_during_the_read_does_not_look_permanent(
    client: Client, capsys: Captured
) -> None:
    client.put("a", "1", ttl=600)

    with mock.patch.object(Client, "lifetime", return_value=None):
        assert printed(capsys, client, "get a --details").endswith("(had a time to live)\n")


def test_the_details_of_an_earlier_value_do_not_have_the_present_time(
    client: Client, capsys: Captured
) -> None:
    permanent = client.put("a", "1").revision
    timed = client.put("a", "2", ttl=600).revision
    leased = client.put("a", "3", lease=client.grant_lease(600, lease_id=0x1F)).revision
    present = client.put("a", "4", ttl=600).revision

    for revision, expires, ending in [
        (permanent, False, "no lease)"),
        (timed, True, "no lease)  (had a time to live)"),
        (leased, True, "lease 000000000000001f)"),
        (present, True, "no lease)  (had a time to live)"),
    ]:
        line = f"get a --details --revision {revision}"
        assert printed(capsys, client, line).endswith(f"{ending}\n")

        (fields,) = printed_json(capsys, client, line)
        assert fields["expires"] is expires and "left_s" not in fields


@pytest.mark.parametrize(
    "line",
    [
        "put a 2",
        "put b 2 --new",
        "put a 2 --must-exist",
        "submit compare a 1 2",
        "revert a {revision}",
    ],
)
def test_a_write_names_its_time_to_live(client: Client, capsys: Captured, line: str) -> None:
    revision = client.put("a", "1").revision

    text = printed(capsys, client, line.format(revision=revision) + " --ttl 1h")

    assert text.startswith("done: ") and text.endswith(")  (time to live 1h)\n")


@pytest.mark.parametrize(
    ("typed", "shown"), [("90", "1m30s"), ("1.5", "1.5s"), ("24.5h", "1d30m"), ("61.1", "1m1.1s")]
)
def test_a_given_time_is_not_rounded(
    client: Client, capsys: Captured, typed: str, shown: str
) -> None:
    """A time that is rounded up would promise too much."""
    assert printed(capsys, client, f"put a 1 --ttl {typed}").endswith(f"(time to live {shown})\n")
    assert f"a time to live of {shown}, " in printed(capsys, client, f"expire a {typed}")


def test_a_revert_that_deletes_names_no_time(client: Client, capsys: Captured) -> None:
    client.put("a", "1")
    revision = client.delete("a").revision
    client.put("a", "2")

    text = printed(capsys, client, f"revert a {revision} --ttl 1h")

    assert "is deleted" in text and "time to live" not in text


def test_an_increment_names_the_expiry_that_holds(client: Client, capsys: Captured) -> None:
    """The second time is not used, because an increment never moves an expiry."""
    assert printed(capsys, client, "increment n --ttl 1h") == "done: n = 1  (expires in 1h)\n"
    assert printed(capsys, client, "increment n --ttl 5") == "done: n = 2  (expires in 1h)\n"
    assert printed(capsys, client, "increment n --ttl 5 --raw") == "3\n"

    (fields,) = printed_json(capsys, client, "increment n --ttl 5")
    assert fields["left_s"] == pytest.approx(3_600, abs=1)


def test_an_increment_is_done_even_if_its_time_is_not_known(
    client: Client, capsys: Captured
) -> None:
    """After an error, the user would count again."""
    with failing(NotDone("no leader"), "lifetime"):
        assert printed(capsys, client, "increment n --ttl 1h") == "done: n = 1\n"
