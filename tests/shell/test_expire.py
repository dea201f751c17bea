"""`expire`, and the option `--ttl` of conditional writes."""

import pytest

from raftudp import Client
from raftudp.core.store.commands import PutWithTtl
from raftudp.core.store.keys.commands import GrantLease
from raftudp.feature_level import LEVEL_SUPPORTED, TIMED_TRANSACTIONS
from raftudp_shell.parsing.arguments import locate
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.printing.command_results import ExitStatus
from tests.in_memory_cluster import ELECTION_US, InMemoryCluster, one_replica
from tests.shell.clusters import values_of, with_keys
from tests.shell.completing import offered
from tests.shell.running import Captured, failing, printed, printed_json, run, run_piped

FIELDS = {"operation": "expire", "key": "cart", "value": None, "revision": None}


@pytest.mark.parametrize(("time", "ttl_s"), [("30s", 30), ("1h30m", 5_400)])
def test_expire_changes_only_the_time(capsys: Captured, time: str, ttl_s: int) -> None:
    cluster = one_replica()
    printed(capsys, cluster, "put cart tea --ttl 10m")
    before = printed(capsys, cluster, "ls cart --details")

    text = printed(capsys, cluster, f"expire cart {time}")

    assert text == f"done: cart has a time to live of {time}, from now\n"
    assert cluster.ttl_s(b"cart") == ttl_s
    assert printed(capsys, cluster, "ls cart --details") == before


def test_the_json_of_expire(client: Client, capsys: Captured) -> None:
    absent = printed_json(capsys, client, "expire cart 5m", fails=True)
    assert absent == [{**FIELDS, "outcome": "not done"}]

    client.put("cart", "tea")
    (refused,) = printed_json(capsys, client, "expire cart 5m", fails=True)
    assert refused == {**FIELDS, "outcome": "not done", "error": refused["error"]}

    client.put("cart", "tea", ttl=600)
    assert printed_json(capsys, client, "expire cart 5m") == [{**FIELDS, "outcome": "done"}]


def test_an_absent_key_is_an_unmet_condition() -> None:
    """So a script goes on, as after `put --must-exist`."""
    assert run_piped(b"expire cart 5m\nput next 1\n") == (ExitStatus.FAILED, {b"next": b"1"})


@pytest.mark.parametrize(
    ("key", "advice"),
    [
        ("permanent", "never expires. To change that, write it with 'put KEY VALUE --ttl TIME'"),
        ("leased", "lease renew 000000000000001f"),
        ("raftudp/lock/job", "use 'unlock'"),
        ("raftudp/other", "is reserved"),
    ],
)
def test_a_refusal_has_the_words_of_the_shell(capsys: Captured, key: str, advice: str) -> None:
    cluster = with_keys({b"permanent": b"1"})
    cluster.write(GrantLease(0x1F, 600_000))
    cluster.write(PutWithTtl(b"raftudp/lock/job", b"", 600_000, None, None))
    printed(capsys, cluster, "put leased 1 --lease 1f")

    assert run(cluster, f"expire {key} 1") is ExitStatus.FAILED

    error = capsys.readouterr().err
    assert advice in error and "`" not in error
    assert cluster.ttl_s(b"raftudp/lock/job") == 600


@pytest.mark.parametrize(
    ("time", "text"),
    [
        ("", "TIME is missing"),
        ("soon", "TIME: 'soon' is not a duration"),
        ("0", "seconds from 1 to"),
        ("-1", "seconds from 1 to"),
        ("inf", "number of seconds"),
        ("nan", "number of seconds"),
        ("5 NX", "unexpected argument 'NX'"),
    ],
)
def test_a_wrong_time_changes_nothing(capsys: Captured, time: str, text: str) -> None:
    cluster = one_replica()
    printed(capsys, cluster, "put cart tea --ttl 10m")

    assert run(cluster, f"expire cart {time}") is not ExitStatus.DONE

    assert text in capsys.readouterr().err
    assert cluster.ttl_s(b"cart") == 600


def test_an_interrupted_expire_says_how_to_see_the_time(client: Client, capsys: Captured) -> None:
    client.put("cart", "tea", ttl=600)
    with failing(KeyboardInterrupt(), "renew"):
        assert run(client, "expire cart 5m") is ExitStatus.UNKNOWN

    command = capsys.readouterr().err.partition("To check, run: ")[2]
    assert "expires in" in printed(capsys, client, command.strip())


@pytest.mark.parametrize(
    ("typed", "word"), [("ex", "exit"), ("exp", "export"), ("expo", "export"), ("expi", "expire")]
)
def test_abbreviations(typed: str, word: str) -> None:
    assert locate(command_tree(with_start=False), [typed]).node.path == (word,)


def test_completion(idle: Client) -> None:
    assert offered("expi", idle) == ["expire "]
    assert offered("expire alph", idle) == ["alpha "]


@pytest.mark.parametrize(
    "line", ["submit compare a 1 2", 'submit transaction "is a 1" "write a 2"']
)
def test_a_conditional_write_takes_a_ttl(line: str) -> None:
    cluster = with_keys({b"a": b"1"})
    assert run(cluster, f"{line} --ttl soon") is ExitStatus.WRONG_USAGE
    assert run(cluster, f"{line} --ttl 0") is ExitStatus.FAILED
    assert values_of(cluster) == {b"a": b"1"}

    assert run(cluster, f"{line} --ttl 2m") is ExitStatus.DONE
    assert (cluster.value(b"a"), cluster.ttl_s(b"a")) == (b"2", 120)


def test_a_transaction_with_ttl_under_the_condition_of_a_lock() -> None:
    cluster = one_replica()
    cluster.write(PutWithTtl(b"raftudp/lock/job", b"mine", 600_000, None, None))
    line = 'submit transaction "is raftudp/lock/job {}" "write report ok" --ttl 2m'

    assert run(cluster, line.format("theirs")) is ExitStatus.FAILED
    assert cluster.value(b"report") is None

    assert run(cluster, line.format("mine")) is ExitStatus.DONE
    assert (cluster.ttl_s(b"report"), cluster.ttl_s(b"raftudp/lock/job")) == (120, 600)


def test_a_transaction_names_the_keys_that_expire() -> None:
    cluster = one_replica()
    line = 'submit transaction "expire a 2m" "write a 1" "write b 2" "write c 3" "expire c 5"'

    assert run(cluster, line) is ExitStatus.DONE

    assert values_of(cluster) == {b"a": b"1", b"b": b"2", b"c": b"3"}
    assert (cluster.ttl_s(b"a"), cluster.ttl_s(b"c")) == (120, 5)
    assert cluster.leader().state.ttls.get(b"b") is None


@pytest.mark.parametrize(
    ("rest", "advice"),
    [
        ('"write b 2" --ttl 2m', '"expire KEY TIME" for each key'),
        ('"expire a 1m" --ttl 2m', '"expire KEY TIME" for each key'),
        ('"expire b 1m"', "does not write 'b'"),
        ('"expire a 1m" "expire a 2m"', "second time for this key"),
        ('"expire a soon"', "'expire a soon': 'soon' is not a duration"),
        ('"expire a"', "not a part of a transaction"),
    ],
)
def test_a_wrong_time_in_a_transaction_writes_nothing(
    capsys: Captured, rest: str, advice: str
) -> None:
    cluster = one_replica()

    assert run(cluster, f'submit transaction "write a 1" {rest}') is ExitStatus.WRONG_USAGE

    assert advice in " ".join(capsys.readouterr().err.split())
    assert not values_of(cluster)


def test_a_transaction_with_ttl_needs_the_level(capsys: Captured) -> None:
    cluster = InMemoryCluster(1).run_version(TIMED_TRANSACTIONS - 1).create_cluster()
    cluster.run_version(LEVEL_SUPPORTED).run(ELECTION_US)
    line = 'submit transaction "write a 1" --ttl 2m'

    assert run(cluster, line) is ExitStatus.FAILED
    assert "raftudp level raise" in capsys.readouterr().err
    assert cluster.value(b"a") is None

    printed(capsys, cluster, "level raise --yes", line)
    assert cluster.ttl_s(b"a") == 120
