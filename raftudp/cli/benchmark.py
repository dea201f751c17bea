"""`raftudp benchmark`: measure how many operations a cluster does, and how fast."""

import gc
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import cycle
from pathlib import Path
from typing import Final

import click
from click.core import ParameterSource
from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

from raftudp.client.calls import TIMEOUT_S
from raftudp.common.clock import monotonic_us
from raftudp.common.program import (
    Duration,
    examples,
    json_option,
    key_file_option,
    option,
    some_servers_option,
    timeout_option,
)
from raftudp.errors import ClientError, ConfigurationError
from raftudp.limits import (
    BENCHMARK_CLIENTS_MAXIMUM,
    BENCHMARK_KEYS_MAXIMUM,
    BENCHMARK_LEVELS_MAXIMUM,
    BENCHMARK_OUTSTANDING_MAXIMUM,
    BENCHMARK_SECONDS_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    VALUE_BYTES_MAXIMUM,
)
from raftudp.operations.benchmark import report
from raftudp.operations.benchmark.load import Level, LoadGenerator
from raftudp.operations.benchmark.workload import KEYS_DEFAULT, Workload
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.rendering import console
from raftudp_shell.program.options import WrongSettings, client_addresses
from raftudp_shell.running.signals import Ended, ending_by_signals

OUTSTANDING_DEFAULT: Final = "1,16,64,256,1000"
FILLING_OUTSTANDING: Final = 1_000
TICK_US: Final = 250_000
"""Interval between two updates of the progress bar. Each update takes some milliseconds."""


def parse_outstanding(text: str) -> tuple[int, ...]:
    """Parse the value of --outstanding, such as `1,16,64`. Raises click.BadParameter."""
    parts = [part.strip() for part in text.split(",") if part.strip()]
    levels = [int(part) for part in parts if _is_short_number(part)]

    if len(levels) < len(parts) or not levels:
        raise click.BadParameter(f"{text!r} is not a list of whole numbers; write it like 1,16,64")
    if min(levels) < 1 or max(levels) > BENCHMARK_OUTSTANDING_MAXIMUM:
        raise click.BadParameter(
            f"each number must be from 1 to {BENCHMARK_OUTSTANDING_MAXIMUM}, not {text!r}"
        )
    if len(levels) > BENCHMARK_LEVELS_MAXIMUM:
        raise click.BadParameter(f"give at most {BENCHMARK_LEVELS_MAXIMUM} numbers")
    return tuple(levels)


def _is_short_number(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) < 10


@click.command(
    epilog=examples(
        "raftudp benchmark --servers 127.0.0.1:6000,127.0.0.1:6001 --key-file key"
        " --outstanding 64 --clients 64"
    ),
)
@some_servers_option
@key_file_option
@option(
    "--outstanding",
    default=OUTSTANDING_DEFAULT,
    metavar="NUMBER,...",
    help="Operations at the same time, of all clients together. Each number is measured in turn. Of"
    " the default numbers, those below --clients are left out.",
)
@option(
    "--seconds",
    default=5.0,
    type=Duration(0.1, BENCHMARK_SECONDS_MAXIMUM),
    metavar="SECONDS",
    help="How long each number is measured.",
)
@option(
    "--clients",
    default=1,
    type=click.IntRange(1, BENCHMARK_CLIENTS_MAXIMUM),
    help="Number of clients, each with its own session and socket.",
)
@option(
    "--key-bytes", default=16, type=click.IntRange(1, KEY_BYTES_MAXIMUM), help="Length of each key."
)
@option(
    "--value-bytes",
    default=64,
    type=click.IntRange(0, VALUE_BYTES_MAXIMUM),
    help="Length of each value.",
)
@option(
    "--keys",
    type=click.IntRange(1, BENCHMARK_KEYS_MAXIMUM),
    help=f"Number of different keys.  [default: {KEYS_DEFAULT}]",
)
@option(
    "--read-share",
    default=0.0,
    type=click.FloatRange(0.0, 1.0),
    help="Share of linearizable reads, from 0 (only writes) to 1 (only reads).",
)
@timeout_option(TIMEOUT_S, "How long an operation waits for its answer.")
@json_option
@click.pass_context
def benchmark(
    context: click.Context,
    *,
    servers: str,
    key_file: Path | None,
    outstanding: str,
    seconds: float,
    clients: int,
    key_bytes: int,
    value_bytes: int,
    keys: int | None,
    read_share: float,
    timeout: float,
    as_json: bool,
) -> None:
    """Measure how many operations a second a running cluster does, and how long each takes.

    This writes keys that begin with "benchmark-" (or a part of it, with a small --key-bytes), and
    does not delete them. If there are reads, all keys are written first. Ctrl-C ends it early and
    shows the results so far.

    Exit status: 0 measured, 1 no operation succeeded, 2 wrong usage or settings.
    """
    if not keys:
        possible_keys = 10 ** min(key_bytes, 9)
        keys = min(KEYS_DEFAULT, possible_keys)
    workload = Workload(key_bytes, value_bytes, read_share, keys)

    is_chosen = context.get_parameter_source("outstanding") is not ParameterSource.DEFAULT
    levels = _levels(parse_outstanding(outstanding), clients, is_chosen=is_chosen)

    try:
        workload.check()
        load = LoadGenerator(
            list(client_addresses(servers)),
            key_file,
            clients=clients,
            timeout_us=int(timeout * 1e6),
        )
    except (ConfigurationError, ClientError) as error:
        raise WrongSettings(str(error)) from error

    run = _Run(load, workload, levels, seconds, as_json=as_json)
    try:
        with ending_by_signals():
            run.run()
    except KeyboardInterrupt, Ended:
        run.tell_interrupted()
    finally:
        load.close()
    sys.exit(run.tell())


def _levels(outstanding: tuple[int, ...], clients: int, *, is_chosen: bool) -> list[Level]:
    """Return the load levels to measure, one for each number of outstanding requests.

    A number below `clients` would leave a client idle. It raises WrongSettings if the user chose it
    (`is_chosen`), and is skipped otherwise.
    """
    fitting = [number for number in outstanding if number >= clients]
    if is_chosen and len(fitting) < len(outstanding):
        raise WrongSettings(
            f"--outstanding {min(outstanding)} is less than --clients {clients}, so some clients"
            " would have nothing to do; use a greater --outstanding or fewer --clients"
        )
    return [Level(clients, number) for number in fitting or [clients]]


class _Run:
    """One run of the benchmark. It measures each load level in turn, and prints the results."""

    def __init__(
        self,
        load: LoadGenerator,
        workload: Workload,
        levels: list[Level],
        seconds: float,
        *,
        as_json: bool,
    ) -> None:
        self._load = load
        self._workload = workload
        self._levels = levels
        self._seconds = seconds
        self._as_json = as_json
        self._out = console(sys.stdout)
        self._errors = console(sys.stderr)
        self._begun: list[Level] = []
        self._error: ClientError | None = None
        """The error that occurred while opening the sessions or writing the initial keys, and so
        prevented any measurement; otherwise None.
        """

    def run(self) -> None:
        """Open the sessions, write the keys if they are to be read, then measure all levels."""
        puts = self._workload.puts()
        clients = self._levels[0].clients
        with self._progress("opening sessions", level=None, seconds=None) as tick:
            self._error = self._load.open(cycle(puts), tick)

        if self._error is None and self._workload.read_share:
            filling = Level(clients, max(clients, FILLING_OUTSTANDING))
            with self._progress("writing keys", filling, seconds=None) as tick:
                self._load.run(iter(puts), filling, None, tick)
            self._error = filling.writes.error
        if self._error is not None:
            return

        operations = self._workload.operations(puts)
        gc.freeze()  # else the garbage collector scans a million keys during the measurement
        for level in self._levels:
            self._begun.append(level)
            with self._progress(f"{level.outstanding} outstanding", level, self._seconds) as tick:
                self._load.run(operations, level, self._seconds, tick)
            if not self._as_json:
                report.print_level(level, self._out)

    @contextmanager
    def _progress(
        self, what: str, level: Level | None, seconds: float | None
    ) -> Iterator[Callable[[], None]]:
        """Show a progress bar on a terminal. The caller redraws the bar by calling the yielded
        function, because a thread would take time from the measurement.
        """
        is_shown = not self._as_json and self._errors.is_terminal
        columns = (TextColumn("{task.description}"), BarColumn(), TimeRemainingColumn())
        with Progress(
            *columns, console=self._errors, auto_refresh=False, transient=True, disable=not is_shown
        ) as progress:
            task = progress.add_task(what, total=seconds)
            drawn_us = 0

            def tick() -> None:
                nonlocal drawn_us
                time_us = monotonic_us()
                if is_shown and time_us - drawn_us >= TICK_US:
                    drawn_us = time_us
                    if level is not None:
                        rate = level.rate(level.writes) + level.rate(level.reads)
                        text = f"{what}, {rate:,.0f} a second"
                        progress.update(task, completed=level.seconds, description=text)
                    progress.refresh()

            yield tick

    def tell_interrupted(self) -> None:
        """Say on standard error that the results are incomplete."""
        self._errors.print("interrupted; these are the results so far", soft_wrap=True)

    def tell(self) -> ExitStatus:
        """Print the results, and return the exit status."""
        measured = list(report.rows(self._begun))
        if self._error is not None:
            if self._as_json:
                click.echo(json.dumps({"results": [], "error": str(self._error)}))
            raise click.ClickException(str(self._error))

        if self._as_json:
            click.echo(report.as_json(self._begun))
        elif measured:
            report.print_table(self._begun, self._out)

        is_done = any(tally.latencies.count for _, _, tally in measured)
        return ExitStatus.DONE if is_done else ExitStatus.FAILED
