"""`raftudp restore`: load a backup into a cluster."""

import json
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

import click

from raftudp.cli.administration import (
    PROGRESS_TIMEOUT_HELP,
    client_of,
    confirming,
    destination,
    explaining,
    in_memory_option,
    is_typed_at,
    marker_option,
    optional_text,
    parse_cluster_id,
    servers_option,
    yes_option,
)
from raftudp.cli.backup_messages import are_outputs_joined
from raftudp.cli.work_display import WorkDisplay
from raftudp.common.program import examples, json_option, key_file_option, timeout_option
from raftudp.common.sizes import size_text
from raftudp.common.stop_signals import StopSignals
from raftudp.common.user_files import is_pipe_or_terminal
from raftudp.errors import BackupError
from raftudp.limits import (
    KEY_BYTES_MAXIMUM,
    RESERVED_PREFIX,
    RESTORE_KEPT_BYTES_MAXIMUM,
    RESTORE_KEPT_PREFIXES_MAXIMUM,
    TOKEN_RECORD_PREFIX,
)
from raftudp.operations.administration.administrative_command import (
    TIMEOUT_S,
    CommandSettings,
    Confirm,
)
from raftudp.operations.administration.backup_places import (
    STANDARD_STREAM,
    StandardOutput,
    source_at,
)
from raftudp.operations.administration.known_programs import PROGRAMS
from raftudp.operations.administration.lease_modes import LeaseMode
from raftudp.operations.administration.replacement import Replacement, new_name
from raftudp.operations.administration.restore import AfterLoss, Restored, cancel_restore, restore
from raftudp.operations.administration.restore_plan import RestoreOptions
from raftudp.operations.administration.restored_tokens import KEEP_TOKENS, TOKENS
from raftudp.system.marker.locations import marker_at
from raftudp.system.network.addresses import parse_named_servers
from raftudp_shell.parsing.texts import counted
from raftudp_shell.printing.output import Output
from raftudp_shell.program.options import WrongSettings

_FIELDS: Final = (
    "file",
    "cluster_id",
    "epoch",
    "is_new",
    "keys",
    "restored_keys",
    "left_out",
    "preview",
)
_READING_STEP: Final = "checking the backup"
"""The label of the step in which `restore` reads its input to the end."""


@click.command(
    "restore",
    epilog=examples(
        "raftudp restore --servers ss-0=10.0.0.1:6000,ss-1=10.0.0.2:6000,ss-2=10.0.0.3:6000"
        " --key-file key --marker marker monday"
    ),
)
@click.argument("file", type=click.Path(path_type=Path), required=False)
@servers_option
@marker_option
@key_file_option
@timeout_option(TIMEOUT_S, PROGRESS_TIMEOUT_HELP)
@yes_option
@click.option(
    "--dry-run",
    is_flag=True,
    help="Only check FILE, and show what would change. Nothing is changed or created.",
)
@click.option(
    "--save-current",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Where to save the present data of the cluster before it is replaced; `-` is standard"
    " output.  [default: before-restore-TIME beside the backup]",
)
@click.option(
    "--keys-only",
    is_flag=True,
    help="Leave your own state machine as it is, if the backup has data for it.",
)
@click.option(
    "--leases",
    type=click.Choice(list(map(str, LeaseMode))),
    help="unexpired: living leases stay with their present keys, and those that have ended or run"
    " out since the backup don't come back. live: living leases stay, and all others come back."
    " none: living leases stay, and no other comes back. backup: the backup's leases replace the"
    " living ones, so a lock can get a second holder.  [default: unexpired]",
)
@click.option(
    "--keep",
    multiple=True,
    metavar="PREFIX",
    help="Leave the keys with this prefix as they are now. It can be repeated. The prefix"
    f" {TOKEN_RECORD_PREFIX.decode()} keeps today's tokens and their passwords.",
)
@click.option(
    "--include",
    multiple=True,
    type=click.Choice([*(one.option for one in PROGRAMS), TOKENS]),
    help="tokens: replace the cluster's tokens by the backup's. A program: also restore the keys in"
    " which it records its leader. By default they stay as they are, because old ones can lose"
    " data. It can be repeated.",
)
@in_memory_option
@click.option(
    "--after-total-loss",
    "lost",
    metavar="CLUSTER-ID",
    help="First create a new cluster in place of this one, whose data all replicas have lost.",
)
@click.option(
    "--gone", multiple=True, metavar="NAME", help="With --after-total-loss: as for `raftudp init`."
)
@click.option(
    "--resume",
    is_flag=True,
    help="Finish an interrupted restore, with its --leases, --keep, --include and --keys-only"
    " unless you give others. If there is none, change nothing and fail.",
)
@click.option(
    "--cancel",
    is_flag=True,
    help="In place of FILE: give up a restore that was interrupted or is running. The cluster then"
    " serves its earlier data, even if it had none.",
)
@json_option
def restore_command(
    *,
    file: Path | None,
    servers: str,
    marker: str,
    key_file: Path | None,
    timeout: float,
    yes: str | None,
    dry_run: bool,
    save_current: Path | None,
    keys_only: bool,
    leases: str | None,
    keep: tuple[str, ...],
    include: tuple[str, ...],
    in_memory: bool,
    lost: str | None,
    gone: tuple[str, ...],
    resume: bool,
    cancel: bool,
    as_json: bool,
) -> None:
    """Load the backup FILE into a cluster; `-` is standard input.

    FILE can also be a snapshot of etcd 3.4 or later, or the file member/snap/db of a stopped etcd.

    If the cluster does not exist yet, this creates it, like `raftudp init`. It shows what will
    change. If the cluster has other data, it asks for the cluster ID, and saves the present data
    first. Locks, and the leaders of Patroni and Kubernetes, stay as they are. FILE is checked
    before anything is changed. Clients never see a part of it. If this command is interrupted, run
    it again.
    """
    _check_combination(file, lost, gone, resume=resume, cancel=cancel, dry_run=dry_run)
    if file is None:
        _cancel(servers, marker, key_file, timeout, as_json=as_json)
        return

    mode = None if leases is None else LeaseMode(leases)
    if TOKENS in include and TOKEN_RECORD_PREFIX.decode() in keep:
        raise click.UsageError(f"Give either {KEEP_TOKENS} or --include {TOKENS}.")
    options = RestoreOptions(keys_only, mode, _kept_prefixes(keep), resume, include)

    output = Output(as_json=as_json)
    if not save_current:
        backup_path = Path("stdin") if str(file) == STANDARD_STREAM else file
        save_current = new_name(backup_path)
    save_to = destination(save_current, "nothing was changed")
    is_stdout = isinstance(save_to, StandardOutput)

    confirm_replacement = _asking(yes, output)
    if is_stdout and are_outputs_joined():
        confirm_replacement = _refusing_to_save(confirm_replacement)

    # A bar would erase a question of the program that writes to the pipe.
    hidden_step = _READING_STEP if is_pipe_or_terminal(str(file)) else None

    with (
        explaining("restore", _FIELDS, as_json=as_json, to_stderr=is_stdout),
        _signals_as_interrupts(),
        closing(WorkDisplay(output, hidden_step=hidden_step)) as display,
    ):
        backup = source_at(file, lambda: sys.stdin.buffer, timeout)
        expected = parse_named_servers(servers)
        place = marker_at(marker)
        key = optional_text(key_file)

        loss = None
        if lost is not None:
            confirm = _ask_nothing if dry_run else display.hidden_for(confirming(yes, output))
            loss = AfterLoss(parse_cluster_id("--after-total-loss", lost), gone, confirm)

        # After a total loss the marker file may be gone too, but the cluster is not a first one.
        in_memory = in_memory or loss is not None
        settings = CommandSettings(
            timeout, display.note, key, show_work=display.show, in_memory=in_memory
        )

        with client_of(expected, key_file, marker) as client:
            done = restore(
                backup,
                expected,
                place,
                client,
                settings,
                replacement=Replacement(display.hidden_for(confirm_replacement), save_to),
                options=options,
                loss=loss,
                is_dry=dry_run,
            )

    text = _dry_text(done) if dry_run else _result_line(done, str(backup))
    result = _as_json(done, file) if as_json else text
    _report(done, result, output, dry_run=dry_run, to_stderr=is_stdout)


def _report(done: Restored, result: str, output: Output, *, dry_run: bool, to_stderr: bool) -> None:
    # A dry run, or one without a change, has the same explanations in its other lines.
    summaries = [one.summary for one in done.left_out if done.is_changed and not dry_run]
    for notice in (*done.created.notices, *summaries):
        output.note(notice)
    click.echo(result, err=to_stderr)
    # The next steps come last, because the last advice is the one that gets followed.
    if not dry_run:
        for step in done.next_steps:
            output.note(step)


def _as_json(done: Restored, file: Path) -> str:
    cluster_id, epoch, _ = done.created.cluster
    told = (str(file), cluster_id.hex(), epoch, done.created.is_new, done.facts.keys, done.keys)
    left_out = [one.fields() for one in done.left_out]
    fields = dict(zip(_FIELDS, (*told, left_out, done.preview or None), strict=True))
    if done.preview and done.created.is_new:
        fields.update(cluster_id=None, epoch=None)  # the restore will choose another ID
    return json.dumps(fields)


def _dry_text(done: Restored) -> str:
    created = done.created
    last = f"Dry run: nothing was changed in the cluster {created.cluster.cluster_id.hex()}"
    if created.is_new:
        last = "Dry run: nothing was changed. The restore would create a new cluster"
    return "\n".join([*done.preview, last])


def _ask_nothing(_cluster_id: bytes, _lines: Sequence[str]) -> None:
    """Do nothing, because a dry run needs no confirmation."""


def _result_line(done: Restored, name: str) -> str:
    cluster = done.created.cluster
    cluster_id = cluster.cluster_id.hex()
    keys = done.keys
    missing = sum(one.keys for one in done.left_out)
    rest = f"; left out {counted(missing)}" if missing else ""
    if not done.is_changed:
        return f"Nothing was changed in the cluster {cluster_id}{rest}"

    if keys == done.facts.keys:
        size = done.facts.size_text
    else:
        size = "1 key" if keys == 1 else f"{keys} keys"
    return f"Restored {size} into the cluster {cluster_id} from {name}{rest}"


def _check_combination(
    file: Path | None,
    lost: str | None,
    gone: Sequence[str],
    *,
    resume: bool,
    cancel: bool,
    dry_run: bool,
) -> None:
    if cancel == (file is not None):
        raise click.UsageError("Give either the FILE of a backup, or --cancel.")
    if cancel and resume:
        raise click.UsageError("Give either --resume or --cancel.")
    if cancel and dry_run:
        raise click.UsageError("Give either --dry-run or --cancel.")
    if gone and lost is None:
        raise WrongSettings("--gone is only for --after-total-loss: leave it out")


def _kept_prefixes(texts: Sequence[str]) -> tuple[bytes, ...]:
    """Check the values of --keep, and return them as sorted prefixes. Raises WrongSettings."""
    prefixes = sorted(set(map(os.fsencode, texts)))
    sizes = list(map(len, prefixes))

    if b"" in prefixes:
        raise WrongSettings("--keep is empty, so no key would be restored: give it a prefix")
    reserved = [one for one in prefixes if one.startswith(RESERVED_PREFIX)]
    if not all(one.startswith(TOKEN_RECORD_PREFIX) for one in reserved):
        raise WrongSettings(
            f"--keep is not for the keys below {RESERVED_PREFIX.decode()}: leave it out. Locks"
            f" always stay. For tokens, use {KEEP_TOKENS}"
        )
    if (
        len(sizes) > RESTORE_KEPT_PREFIXES_MAXIMUM
        or max(sizes, default=0) > KEY_BYTES_MAXIMUM
        or sum(sizes) > RESTORE_KEPT_BYTES_MAXIMUM
    ):
        raise WrongSettings(
            f"--keep takes up to {RESTORE_KEPT_PREFIXES_MAXIMUM} prefixes, with up to"
            f" {size_text(KEY_BYTES_MAXIMUM)} each and {size_text(RESTORE_KEPT_BYTES_MAXIMUM)}"
            " together: use fewer or shorter ones"
        )

    return tuple(prefixes)


def _cancel(
    servers: str, marker: str, key_file: Path | None, timeout_s: float, *, as_json: bool
) -> None:
    with (
        explaining("restore --cancel", ["is_cancelled"], as_json=as_json),
        client_of(parse_named_servers(servers), key_file, marker) as client,
    ):
        is_cancelled = cancel_restore(client, timeout_s)

    if as_json:
        click.echo(json.dumps({"is_cancelled": is_cancelled}))
    elif is_cancelled:
        click.echo(
            "The restore is cancelled. The cluster serves its earlier data, and accepts writes."
        )
    else:
        click.echo("No restore is running or interrupted. Nothing was changed.")


@contextmanager
def _signals_as_interrupts() -> Iterator[None]:
    """SIGTERM and SIGHUP act like Ctrl-C, unless they are ignored, as under `nohup`."""
    interrupt = StopSignals().handler(lambda: signal.default_int_handler(signal.SIGINT, None))
    earlier = {}
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            earlier[number] = signal.signal(number, interrupt)

    try:
        yield
    finally:
        for number, handler in earlier.items():
            signal.signal(number, handler)


def _asking(yes: str | None, output: Output) -> Confirm:
    """Return the function with which the user confirms a restore by giving the cluster ID.

    Without a terminal and without --yes, the function shows what would change and raises
    BackupError.
    """
    if yes is not None or is_typed_at():
        return confirming(yes, output)

    def refuse(cluster_id: bytes, lines: Sequence[str]) -> None:
        for line in lines[:-1]:  # the last line says where the present data is saved
            output.note(line)
        raise BackupError(
            "The cluster has data that is not in this backup. To replace it,"
            f" add this to the same command:\n--yes {cluster_id.hex()}"
        )

    return refuse


def _refusing_to_save(confirm: Confirm) -> Confirm:
    """Wrap `confirm` so that it raises BackupError after the confirmation, because messages would
    damage the saved data. A restore that saves nothing needs no confirmation, so it still works.
    """

    def refuse(cluster_id: bytes, lines: Sequence[str]) -> None:
        confirm(cluster_id, lines)
        raise BackupError(
            "The present data can't be saved: standard output and standard error go to the same"
            " place, so messages would damage it. Name a file with --save-current FILE, or add"
            " 2> LOG at the end."
        )

    return refuse
