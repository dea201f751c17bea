"""A pytest plugin that hides the user's settings from the tests and their subprocesses.

Some libraries read their variables when they are imported. So pyproject.toml loads this plugin
before any `conftest.py`, and it imports nothing of raftudp. A test that needs a variable sets it.
"""

import os
import re
import shlex
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest

REMOVED = re.compile(
    r"""
    # raftudp's settings, and those of other systems that it reads.
    RAFTUDP_(?!TEST_).* | ETCD_(?!SEEDS$).* | ETCDCTL_.* | KUBERNETES_.* | RESTIC_.*
    | HOSTNAME | INVOCATION_ID | JOURNAL_STREAM
    # The terminal.
    | (FORCE|NO)_COLOR | CLICOLOR.* | COLORTERM | TERM | TTY_.* | COLUMNS | LINES | UNICODE_VERSION
    # The language and the time zone.
    | LANGUAGE | LC_.* | TZ
    # Python, except for where it finds and caches modules, and the hash seed that tox chooses.
    | PYTHON(?!(PATH|HOME|USERBASE|PYCACHEPREFIX|HASHSEED)$).*
    # Libraries, and the programs that tests start.
    | PROMETHEUS_.* | PROMPT_TOOLKIT_.* | PROTOCOL_BUFFERS_.* | SENTRY_.* | SSLKEYLOGFILE
    | BASH_ENV | CDPATH | POSIXLY_CORRECT | SHELLCHECK_OPTS | HELM_NAMESPACE
    # A proxy can't reach the servers that tests start.
    | (?i:(http|https|all|grpc)_proxy)
    """,
    re.VERBOSE,
)
FIXED = {
    "LANG": "C.UTF-8",
    # Without these, the prompt would read the user's key bindings from the home directory.
    "EDITRC": os.devnull,
    "INPUTRC": os.devnull,
}


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(args: list[str]) -> None:
    # pytest's own report still has the colours that the user has asked for.
    if os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb":
        args.insert(0, "--color=no")
    elif os.environ.get("FORCE_COLOR"):
        args.insert(0, "--color=yes")
    for name in list(filter(REMOVED.fullmatch, os.environ)):
        del os.environ[name]
    os.environ.update(FIXED)
    os.environ["TMPDIR"] = tempfile.tempdir = _temporary_folder()


def _temporary_folder() -> str:
    """The first usual folder in which scripts can run, and whose path needs no quotes.

    Tests put temporary paths into command lines. A test of quoting creates its own folder.
    """
    in_clone = Path(__file__).parents[1] / "build" / "tmp"
    for name in (tempfile.gettempdir(), "/tmp", "/var/tmp", in_clone):
        folder = os.path.realpath(name)
        with suppress(OSError):
            Path(folder).mkdir(parents=True, exist_ok=True)
            with tempfile.NamedTemporaryFile(dir=folder) as script:
                os.fchmod(script.fileno(), 0o700)
                if shlex.quote(folder) == folder and os.access(script.name, os.X_OK):
                    return folder
    raise pytest.UsageError(
        "the tests need a temporary folder that is not mounted with noexec, and has no spaces or"
        " special characters in its path. Set TMPDIR to such a folder."
    )
