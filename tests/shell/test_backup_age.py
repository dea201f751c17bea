"""`status` and `why` tell what the regular backup jobs have recorded."""

from contextlib import suppress

import pytest

from raftudp import Client
from raftudp.errors import BackupError
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.regular_backups import recorded_run
from raftudp_shell.printing.command_results import ExitStatus
from tests.shell.running import Captured, run

ENDINGS = {"fails": BackupError("failed"), "killed": SystemExit()}


@pytest.mark.parametrize(
    ("runs", "hours", "cause", "text"),
    [
        ("local", 26, "none", "The last regular backup is 1d2h old."),
        ("local", 27, "backup-overdue", "The last regular backup is 1d3h old."),
        ("upload:killed", 27, "backup-overdue", "No off-site backup has succeeded yet."),
        ("upload:fails local", 0, "backup-failed", "No off-site backup has succeeded yet."),
        ("local:fails by-hand", 1, "backup-failed", "No regular backup has succeeded yet."),
        ("upload upload:fails", 1, "backup-failed", "The last off-site backup is 1h0m old."),
        ("local:fails upload:fails upload", 1, "none", "The last off-site backup is 1h0m old."),
    ],
)
def test_the_age_and_the_last_run_decide(
    *,
    client: Client,
    capsys: Captured,
    monkeypatch: pytest.MonkeyPatch,
    runs: str,
    hours: int,
    cause: str,
    text: str,
) -> None:
    monkeypatch.setattr("time.time", lambda: 0)
    for kind, _, ending in (one.partition(":") for one in runs.split()):
        overdue_s = None if kind == "by-hand" else 26 * 3600
        job = recorded_run(client, CommandSettings(), overdue_s, is_offsite=kind != "local")
        with suppress(BackupError, SystemExit), job:
            if ending:
                raise ENDINGS[ending]
    monkeypatch.setattr("time.time", lambda: hours * 3600)
    assert run(client, "why --check", as_json=True) is ExitStatus.failed_if(cause != "none")
    told = capsys.readouterr().out
    assert f'"{cause}"' in told and text in told
    run(client, "status")  # a script gets more than the table only if there is a problem
    assert (text in capsys.readouterr().out) == (cause != "none")
    run(client, "status ss-0")
    assert text in capsys.readouterr().out
