"""Each program of the manual works as it is, with other addresses and another key file."""

import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from raftudp import Client, LocalCluster
from raftudp.common.connection import recorded
from tests.child_programs import run_program
from tests.suites.integration.recipes import RECIPES
from tests.suites.integration.replicas import ROOT, TIMEOUT_S, clean_environment
from tests.suites.manual import DOCS, block, blocks

pytestmark = pytest.mark.timeout(300)
TUTORIAL = DOCS / "tutorials/python.md"
MANUAL = {
    program.text: page
    for pattern in ("*.md", "*/*.md", "raftudp/**/*.md", "deploy/**/*.md")
    for page in sorted(set(ROOT.glob(pattern)) - {TUTORIAL})
    for program in blocks(page, "python")
    if program not in RECIPES.values()
}
TESTED_ELSEWHERE = {
    "Usage: python transfers.py": "tests/suites/integration/test_example.py",
    "client.watch(": "tests/suites/integration/test_watches.py",
    "report_lock": "tests/suites/integration/workers/test_workers.py",
    "consumer.run()": "tests/suites/integration/test_leader_examples.py",
    "send_reminders": "tests/suites/integration/test_leader_examples.py",
    "class MyShell": "tests/suites/features/test_shell_class.py",
    "# shop/": "tests/suites/integration/test_django.py",
    "class Bank": "tests/suites/integration/test_own_machines.py",
    'client.ask("alice")': "tests/suites/integration/test_own_machines.py",
}
"""Programs, each recognised by a text that no other one has."""


@pytest.fixture(scope="module")
def local(local: LocalCluster) -> Iterator[LocalCluster]:
    """One cluster for all programs. `Client()` finds it as that of `raftudp up`."""
    servers = ",".join(local.addresses.values())
    with recorded(servers, local.key_file, local.marker_file):
        yield local


def adapted(program: str, cluster: LocalCluster) -> str:
    """The program with the addresses and the key file of this cluster."""
    for number, address in enumerate(cluster.addresses.values()):
        program = program.replace(f"127.0.0.1:600{number}", address)
    return re.sub(r'key_file="[^"]*"', lambda _: f"key_file={str(cluster.key_file)!r}", program)


def ended(program: str, *options: str) -> list[str]:
    """Run a program to its end, and return the lines that it prints."""
    done = run_program(
        [sys.executable, *options, "-c", program], env=clean_environment(), timeout=4 * TIMEOUT_S
    )
    assert (done.stderr, done.returncode) == ("", 0)
    return done.stdout.splitlines()


def value(client: Client, key: str) -> str | None:
    """The value of a key as text."""
    item = client.get(key)
    return None if item is None else item.value.decode()


def first_steps(program: str, client: Client) -> None:
    """The program of the README."""
    assert ended(program) == ["b'blue'"]
    assert ended(program, "-bb") == ["b'blue'"]
    assert client.get("colour") is None


def calls(program: str, client: Client) -> None:
    """The list shows the swapped value."""
    shown, listed = ended(program)
    assert shown.startswith("b'1' ")
    assert "b'2'" in listed
    assert client.get("a") is None


def transaction(program: str, client: Client) -> None:
    """The second run finds other values, and says so."""
    for printed in ("moved", "an account has changed"):
        assert ended(program) == [printed]
        assert (value(client, "alice"), value(client, "bob")) == ("70", "30")


def sliding_counter(program: str, client: Client) -> None:
    """Each run counts, and the key still expires."""
    assert ended(program) == ended(program) == []
    assert value(client, "visits/ada") == "2" and client.lifetime("visits/ada")


def connection(program: str, client: Client) -> None:
    """The program writes to the servers that it names."""
    assert ended(program) == []
    assert value(client, "connected") == "yes"


def pages(program: str, client: Client) -> None:
    """Each key is printed once, with no page, with full ones, and with a last short one."""
    for count in (0, 2_000, 2_001):
        keys = [f"orders/{number:04}" for number in range(count)]
        client.transact(put=dict.fromkeys(keys, ""))
        assert ended(program) == keys
    client.delete_prefix("orders/")


def with_asyncio(program: str, _: Client) -> None:
    """The list has both concurrent writes."""
    assert ended(program) == ["apple", "banana"]


LOST_ANSWER = """
import raftudp

class Client(raftudp.Client):
    def transact(self, **arguments):
        if result := super().transact(**arguments):
            raise raftudp.OutcomeUnknown("no answer", result.request_id)
        return result

raftudp.Client = Client
"""


def receipt(program: str, client: Client) -> None:
    """Each order counts once: also in a second run, and if the answer to its write is lost."""
    for _ in range(2):
        assert ended(program) == []
        assert value(client, "balance") == "30"
    next_order = program.replace("order-17", "order-18")
    assert ended(LOST_ANSWER + next_order) == ["trying again: no answer"]
    assert value(client, "balance") == "60"
    assert client.lifetime("balance") is None
    assert client.lifetime("receipts/order-18") is not None


def expected_revision(program: str, _: Client) -> None:
    """A revision matches only until the key changes, and can still be read."""
    first, second, old = ended(program)
    assert (first, second) == ("True", "False") and "value=b'10'" in old


def lock(program: str, client: Client) -> None:
    """All reports have the token of one holder, and the lock is free afterwards."""
    assert ended(program) == []
    reports = {item.value for item in client.list("reports/")}
    assert len(client.list("reports/")) == 100
    assert len(reports) == 1
    assert client.holder("nightly") is None


def objects(program: str, client: Client) -> None:
    """The store has plain JSON."""
    assert ended(program) == ["User(name='Ada', visits=1)"]
    assert value(client, "users/ada") == '{"name":"Ada","visits":1}'


def own_cluster(program: str, _: Client) -> None:
    """The value survives the leader."""
    (line,) = ended(program)
    assert "value=b'red'" in line


CHECKS: dict[str, Callable[[str, Client], None]] = {
    'client.compare_and_set("colour", "red", "blue")': first_steps,
    'client.compare_and_set("a", "1", "2")': calls,
    'expect={"alice": "100", "bob": "0"}': transaction,
    "revision=first": expected_revision,
    'client.lock("nightly", ttl=10, timeout=60)': lock,
    'client.put("connected"': connection,
    "client.read_page(": pages,
    "asyncio.gather(": with_asyncio,
    "def deposit(": receipt,
    '"visits/ada"': sliding_counter,
    'client.view("users/", User)': objects,
    "cluster.kill(cluster.leader())": own_cluster,
}
"""What a program must do, each recognised as above."""


def test_each_program_of_the_manual_is_tested() -> None:
    """A new program needs a check here or in another file."""
    for program, page in MANUAL.items():
        known = [text for text in (*CHECKS, *TESTED_ELSEWHERE) if text in program]
        assert len(known) == 1, f"{page.relative_to(ROOT)}: {known}\n{program}"
    for text, file in TESTED_ELSEWHERE.items():
        assert any(text in program for program in MANUAL)
        assert (ROOT / file).exists()


@pytest.mark.parametrize("text", CHECKS)
def test_a_program_of_the_manual_does_what_the_page_says(text: str, local: LocalCluster) -> None:
    """It ends without an error, and its effect is checked."""
    (program,) = [program for program in MANUAL if text in program]
    with local.client(timeout=TIMEOUT_S) as client:
        CHECKS[text](adapted(program, local), client)


def test_the_tutorial_prints_what_it_shows(local: LocalCluster) -> None:
    """Its programs and its writes at the prompt run in order. Only the revisions may differ."""
    hello, visit, follow = (program.text for program in blocks(TUTORIAL, "python"))
    shown = "".join(session.text for session in blocks("tutorials/python.md", ""))
    printed = ended(hello)
    visit = visit.replace("Client()", f"Client(timeout={4 * TIMEOUT_S})")
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(ended, [visit, visit])) == [[], []]
    count = block(TUTORIAL, "$ raftudp get")
    get = [sys.executable, "-m", *count.commands.splitlines()[-1].split()]
    answer = subprocess.check_output(get, text=True, env=clean_environment())
    assert answer.startswith(count.output.partition("(")[0])
    command = [sys.executable, "-u", "-c", follow]
    with (
        local.client(timeout=TIMEOUT_S) as client,
        subprocess.Popen(
            command, stdout=subprocess.PIPE, text=True, env=clean_environment()
        ) as watcher,
    ):
        try:
            printed += [watcher.stdout.readline().strip() for _ in client.list("shop/")]
            leader = local.leader()
            for verb, arguments in re.findall(r"(?m)^raftudp> (put|stop) (.*)", shown):
                if verb == "put":
                    client.put(*arguments.split())
                else:
                    local.kill(leader)
            assert watcher.wait(TIMEOUT_S) == 0
            printed += watcher.stdout.read().splitlines()
        finally:
            watcher.kill()
    local.start(leader)
    local.wait_until_ready()
    expected = re.findall(r"(?m)^b'.*'|^None$", shown)
    assert [re.sub(r" \d+$", "", line) for line in printed] == expected


def test_the_addresses_of_a_cluster_are_those_of_a_client(local: LocalCluster) -> None:
    """`addresses` has names too, and `Client` accepts it as it is."""
    with Client(local.addresses, key_file=local.key_file, timeout=TIMEOUT_S) as client:
        assert client.put("a", "1").revision
