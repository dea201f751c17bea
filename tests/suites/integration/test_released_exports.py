"""An export of any release in the format `env` is read from a pipe, without `--format`."""

import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest
from hypothesis import assume, example, given
from hypothesis import strategies as st

from tests.shell.key_files import BYTES, outcome
from tests.suites.integration.released_version import in_tiers, released_source
from tests.suites.released.sources import PREVIOUS, RELEASES

type Export = Callable[[dict[bytes, bytes]], str]

EXPORTER = """
import importlib, json, sys

formats = importlib.import_module(sys.argv[1])
for line in sys.stdin:
    items = [formats.Item(*map(bytes.fromhex, pair), 1) for pair in json.loads(line)]
    print(json.dumps("".join(formats.lines_in("env", items))), flush=True)
"""
"""Answers each line with keys and values by a line with their export."""
WITH_EXPORT = RELEASES[RELEASES.index("0.4.0") :]
LIKE_A_PATH = re.compile(r"(?:[A-Za-z]:|\.\.?|%\w+%|\\[\w.-]+)[\t\r\n]")
"""Matches a value such as `C:` with a carriage return. Before 0.12.0, its export was spelt like a
path of Windows, which `import` refuses as ambiguous, also with `--format env`.
"""


def module_of_formats(release: str) -> str:
    if release == "0.4.0":
        return "raftudp_shell.key_formats"
    if RELEASES.index(release) <= RELEASES.index("0.11.0"):
        return "raftudp_shell.key_files.formats"
    return "raftudp_shell.running.key_files.formats"


@pytest.fixture(scope="module", params=in_tiers(WITH_EXPORT, "0.4.0", "0.5.0", PREVIOUS))
def export(request: pytest.FixtureRequest) -> Iterator[Export]:
    """A function that exports keys with the code of a release."""
    command = [sys.executable, "-c", EXPORTER, module_of_formats(request.param)]
    source = released_source(request.param)

    with subprocess.Popen(
        command, cwd=source, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as exporter:

        def text_of(keys: dict[bytes, bytes]) -> str:
            assert exporter.stdin is not None and exporter.stdout is not None
            pairs = [(key.hex(), value.hex()) for key, value in keys.items()]
            print(json.dumps(pairs), file=exporter.stdin, flush=True)
            return str(json.loads(exporter.stdout.readline()))

        yield text_of


@given(keys=st.dictionaries(BYTES, BYTES, max_size=4))
@example(keys={b"shop.zip": rb"\d{5}", b"shop/footer": b"a\nb", b"!a": b"a #b", b"a\\:b": b"c\\"})
def test_any_keys_come_back(export: Export, keys: dict[bytes, bytes]) -> None:
    texts = [value.decode(errors="replace") for value in keys.values()]
    assume(not any(map(LIKE_A_PATH.match, texts)))

    assert outcome([export(keys)]) == keys
