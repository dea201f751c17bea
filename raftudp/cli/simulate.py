"""`raftudp simulate`: test simulated clusters under faults."""

import json
import os
import shutil
import signal
import sys
import time
from collections.abc import Mapping
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from pathlib import Path

import click
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from raftudp.cli.hash_order import hash_order_problem
from raftudp.cli.timeline import write_page
from raftudp.common.program import Duration, examples, json_option, option
from raftudp.common.user_text import without_residue
from raftudp.errors import ConfigurationError
from raftudp.limits import VOTERS_MAXIMUM
from raftudp.simulation.bug_timeline import bug_timeline
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.planted_bugs.planting import Caught, Missed, PlantedBug, run_planted_bug
from raftudp.simulation.planted_bugs.scene_bugs import SCENE_BUGS
from raftudp.simulation.runner import (
    Failed,
    Report,
    RunFailure,
    WorkerStartError,
    run_seeds,
    run_world,
)
from raftudp.simulation.schedules.scenes import SCENES, Scene
from raftudp.simulation.servers.tested_machine import find_tested_machine
from raftudp.simulation.settings import FAULTS, Fault, Settings
from raftudp.simulation.state_machines.machine_trial import MISTAKES, read_problem, try_machine
from raftudp.simulation.trace_lines import line
from raftudp.simulation.world import World
from raftudp.timeline.scene_text import scene_lines, wrap_lines

SEEDS_DEFAULT = 100
FAILURES_SHOWN = 3


def parse_faults(text: str) -> tuple[Fault, ...]:
    """Parse a list of faults, `all` or `none`; raises click.BadParameter with the known ones."""
    if text in ("all", "none"):
        return FAULTS if text == "all" else ()

    names = sorted({name.strip() for name in text.split(",") if name.strip()})
    unknown = [name for name in names if name not in Fault]
    if unknown:
        raise click.BadParameter(
            f"unknown fault {', '.join(unknown)}; use all, none, or some of {', '.join(FAULTS)}"
        )
    return tuple(map(Fault, names))


class _Lost(click.ClickException):
    """The simulator itself failed: a process can't start or was killed, or the trace can't be
    written.
    """

    exit_code = RunFailure.CRASH


class _Interrupted(click.ClickException):
    """The simulation was interrupted with Ctrl-C. The exit status is that of a program which a
    signal ended.
    """

    exit_code = 128 + signal.SIGINT


class _ServersOption(click.Option):
    """The option for the number of simulated servers. It ignores RAFTUDP_SERVERS if that variable
    holds a list of addresses, as it does for other commands. Unlike `Option`, it refuses no
    cluster in the child of a test, because a simulation uses none.
    """

    def resolve_envvar_value(self, ctx: click.Context) -> str | None:
        """The value of RAFTUDP_SERVERS, or None if it is unset or has addresses instead of a
        count.
        """
        text = super().resolve_envvar_value(ctx) or ""
        value = without_residue(text)
        return value if value and ":" not in value else None


@click.command(
    epilog=examples(
        "raftudp simulate --seeds 500",
        "raftudp simulate --plant all",
        "raftudp simulate --replay 17 --trace run.txt",
        "raftudp simulate --scene split-vote --timeline run.html",
        "raftudp simulate --plant prior-term-commit --timeline bug.html",
        "raftudp simulate --machine bank:Bank",
    ),
)
@option("--seeds", default=SEEDS_DEFAULT, type=click.IntRange(1), help="Number of runs.")
@option(
    "--first-seed",
    default=0,
    type=click.IntRange(0),
    help="Seed of the first run. The others use the seeds after it.",
)
@option(
    "--servers",
    cls=_ServersOption,
    default=str(Settings().servers),
    type=click.Choice([str(servers) for servers in range(1, VOTERS_MAXIMUM + 1)]),
    help="Number of servers in each cluster.",
)
@option(
    "--seconds",
    default=Settings().seconds,
    type=Duration(1, 3600, is_whole=True),
    metavar="SECONDS",
    help="Simulated seconds with faults in each run.",
)
@option(
    "--rate",
    default=Settings().rate,
    type=click.IntRange(1, 10_000),
    help="Operations per simulated second.",
)
@option(
    "--faults",
    default="all",
    metavar="LIST",
    help=f"all, none, or some of: {', '.join(FAULTS)}. Each run has a random subset of them.",
)
@option(
    "--machine",
    metavar="MODULE:CLASS",
    help="Test your own state machine: all replicas run it, and its answers are checked.",
)
@option(
    "--plant",
    type=click.Choice([*SCENE_BUGS, "all"]),
    metavar="BUG|all",
    help=(
        "Put a known bug into the code, or each in turn, to see whether the checks find it:"
        f" {', '.join(SCENE_BUGS)}."
    ),
)
@option("--replay", "--seed", type=click.IntRange(0), metavar="SEED", help="Run only this seed.")
@option(
    "--scene",
    type=click.Choice(list(SCENES)),
    metavar="NAME",
    help=f"Run a short script that shows how Raft works, not random runs: {', '.join(SCENES)}.",
)
@option(
    "--timeline",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="With --seed, --scene or --plant BUG: write a web page that shows the run to FILE.",
)
@option(
    "--trace",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="With --replay: write every event of the run to FILE.",
)
@option(
    "--jobs",
    type=click.IntRange(1),
    help="Number of processes. It does not change the result.  [default: one per processor]",
)
@option(
    "--time-limit",
    type=Duration(1, is_whole=True),
    metavar="SECONDS",
    help="Start no more runs after this time.",
)
@json_option
def simulate(
    seeds: int,
    first_seed: int,
    servers: str,
    seconds: int,
    rate: int,
    faults: str,
    machine: str | None,
    plant: str | None,
    replay: int | None,
    scene: str | None,
    timeline: Path | None,
    trace: Path | None,
    jobs: int | None,
    time_limit: int | None,
    as_json: bool,
) -> None:
    """Run simulated clusters with random faults, and check every step.

    The code of the replicas and clients is the real one. The network, the clocks, and starts and
    stops of processes are simulated. The same seed always gives the same run.

    Exit status: 0 no error found, 1 a safety rule was broken, 2 a cluster did not work again after
    the faults had ended (or wrong usage), 3 the program crashed, 130 interrupted before an error
    was found. With --plant: 0 only if every bug was found.
    """
    settings = Settings(int(servers), seconds, rate, parse_faults(faults), machine)
    if machine is not None:
        _check_machine(machine, {"--plant": plant, "--scene": scene})
    if trace is not None and replay is None:
        raise click.UsageError("--trace works only with --replay SEED; add it")
    if timeline is not None and replay is None and scene is None and plant in (None, "all"):
        raise click.UsageError(
            "--timeline shows one run; add --seed SEED, --scene NAME, or --plant with one bug"
        )
    _require_one({"--plant": plant, "--replay": replay, "--scene": scene})

    if scene is not None:
        _play(SCENES[scene], timeline)
        return

    jobs = jobs or os.cpu_count() or 1
    try:
        if plant is not None:
            sys.exit(_plant(plant, first_seed, timeline, as_json))
        if replay is not None:
            sys.exit(_replay(settings, replay, trace, timeline, as_json))
        chosen = range(first_seed, first_seed + seeds)
        sys.exit(_simulate(settings, chosen, jobs, time_limit, as_json))
    except KeyboardInterrupt:
        raise _Interrupted("interrupted") from None
    except WorkerStartError as error:
        raise _Lost(f"{error}. Use --jobs 1.") from None
    except BrokenProcessPool:
        raise _Lost(
            "the simulation stopped: one of its processes was killed, perhaps because memory ran"
            " out. Use fewer --jobs."
        ) from None


def _check_machine(name: str, others: Mapping[str, object]) -> None:
    """Check the user's state machine before the simulation, and exit if the check fails. A bug that
    appears even without injected faults is thus reported once, and not for each run.

    `others` has the values of the options that can't be combined with --machine.
    """
    for option_name, value in others.items():
        if value is not None:
            raise click.UsageError(f"--machine and {option_name} can't be used together")

    try:
        machine = find_tested_machine(name)
    except ConfigurationError as error:
        raise click.UsageError(f"--machine: {error}") from error

    try:
        problem = hash_order_problem(name)
    except OSError as error:
        raise _Lost(f"the process that checks {name} can't be started ({error})") from None
    if problem is not None:
        click.echo(f"deterministic: {problem}", err=True)
        sys.exit(RunFailure.VIOLATION)

    try:
        try_machine(machine)
    except Violation as violation:
        click.echo(str(violation), err=True)
        sys.exit(RunFailure.VIOLATION)

    # If `random_query` itself raises an error, the simulation reports that with its own status.
    with suppress(Exception):
        if problem := read_problem(machine):
            click.echo(f"Warning: {problem}", err=True)


def _require_one(options: Mapping[str, object]) -> None:
    """Raise click.UsageError if several of these options are given."""
    given = [name for name, value in options.items() if value is not None]
    if len(given) > 1:
        raise click.UsageError(
            f"{' and '.join(given)} can't be used together; leave out one of them"
        )


def _play(scene: Scene, timeline: Path | None) -> None:
    """Run a scripted scene. Write its HTML page to `timeline`, or print its events if that is
    None.
    """
    shown = scene.play().timeline(scene.title)
    if timeline is None:
        lines = scene_lines(shown)
        if sys.stdout.isatty():
            lines = wrap_lines(lines, shutil.get_terminal_size().columns)
        click.echo("\n".join(lines))
    else:
        write_page(shown, timeline)


def _simulate(
    settings: Settings, seeds: range, jobs: int, time_limit: int | None, as_json: bool
) -> int:
    """Run the seeds until the time limit, and print the report."""
    started = time.monotonic()
    report = Report()
    failures_shown = FAILURES_SHOWN if settings.machine is None else 1
    is_interrupted = False

    with _progress(as_json) as progress:
        task = progress.add_task("", total=len(seeds))
        try:
            for outcome in run_seeds(settings, seeds.start, len(seeds), jobs):
                report.add(outcome)
                progress.update(task, advance=1)
                is_late = time_limit is not None and time.monotonic() > started + time_limit
                if is_late or len(report.failed) >= failures_shown:
                    break
        except KeyboardInterrupt:
            is_interrupted = True

    _print_report(report, settings, time.monotonic() - started, as_json)
    if is_interrupted and not report.status:
        raise _Interrupted(
            f"interrupted after {report.seeds} of {len(seeds)} seeds, without an error found"
        )
    return report.status


def _progress(as_json: bool) -> Progress:
    console = Console(stderr=True)
    return Progress(
        TextColumn("seeds"),
        BarColumn(),
        MofNCompleteColumn(),
        TimeRemainingColumn(),
        console=console,
        transient=True,
        disable=as_json or not sys.stderr.isatty(),
    )


def _print_report(report: Report, settings: Settings, real_s: float, as_json: bool) -> None:
    total = report.total
    for failed in report.failed:
        _print_failure(failed, settings)

    if as_json:
        fields = {
            "seeds": report.seeds,
            "servers": settings.servers,
            "digest": report.digest,
            "leaders": total.leaders,
            "commits": total.commits,
            "crashes": total.crashes,
            "returns": total.returns,
            "messages_lost": total.messages_lost,
            "simulated_s": round(total.simulated_us / 1e6, 3),
            "real_s": round(real_s, 3),
            "violations": len(report.failed),
        }
        click.echo(json.dumps(fields))
        return

    if len(report.failed) == report.seeds:
        return  # there are figures only of runs without a failure

    simulated_s = total.simulated_us / 1e6
    rows = (
        ("seeds", f"{report.seeds:,} of {settings.servers} servers"),
        ("leaders elected", f"{total.leaders:,}"),
        ("handovers for disks", f"{total.disk_handovers:,}"),
        ("writes committed", f"{total.commits:,}"),
        ("operations", f"{total.operations:,}, of them {total.unknown:,} of unknown outcome"),
        ("crashes", f"{total.crashes:,}, and {total.stops:,} stops"),
        ("returns", f"{total.returns:,}"),
        ("restarts with disks", f"{total.resumptions:,}, and {total.set_aside:,} set aside"),
        ("additions", f"{total.additions:,}, and {total.removals:,} removals"),
        ("snapshots installed", f"{total.snapshots:,}"),
        ("recoveries", f"{total.recoveries:,}, which lost {total.commits_lost:,} writes"),
        (
            "restores",
            (
                f"{total.restores_of_same_cluster:,} of the same cluster,"
                f" {total.restores_of_other_cluster:,} of another,"
                f" {total.restores_of_etcd:,} of etcd"
            ),
        ),
        ("into empty clusters", f"{total.restores_into_empty:,} of the restores"),
        (
            "pending restores",
            f"{total.restores_resumed:,} resumed, {total.restores_cancelled:,} cancelled",
        ),
        (
            "large entries",
            f"{total.large_entries:,}, and {total.command_parts:,} parts of commands",
        ),
        (
            "incomplete entries",
            (
                f"met {total.crashes_with_pieces:,} crashes, {total.terms_with_pieces:,} elections,"
                f" {total.snapshots_with_pieces:,} snapshots"
            ),
        ),
        (
            "unmatched pieces",
            (
                f"{total.pieces_of_other_terms:,} of another term,"
                f" {total.pieces_of_other_sizes:,} of another size"
            ),
        ),
        ("runs of pieces", f"{total.piece_runs:,}"),
        ("messages", f"{total.messages:,}, of them {total.messages_lost:,} lost"),
        ("too large for path", f"{total.too_large:,} of the lost messages"),
        ("histories searched", f"{total.searched:,}, of them {total.undecided:,} undecided"),
        ("time", f"{simulated_s:,.0f} s simulated in {real_s:,.1f} s"),
        ("digest", report.digest),
        ("violations", str(len(report.failed))),
    )

    for name, value in rows:
        click.echo(f"{name:20}{value}")


def _print_failure(failed: Failed, settings: Settings) -> None:
    if failed.check not in MISTAKES:  # the events would hide what is wrong in the user's class
        for text in failed.recent_events:
            click.echo(text, err=True)
    click.echo(f"seed {failed.seed}: {failed.failure.name.lower()}: {failed.message}", err=True)
    command = f"{replay_command(settings, failed.seed)} --trace run.txt"
    click.echo(f"To run it again, with all events in run.txt:\n{command}", err=True)


def replay_command(settings: Settings, seed: int) -> str:
    """The shortest command that runs this seed again."""
    options = [f"raftudp simulate --replay {seed}"]
    defaults = _option_values(Settings())
    for name, value in _option_values(settings).items():
        if value != defaults[name]:
            options.append(f"{name} {value}")
    return " ".join(options)


def _option_values(settings: Settings) -> dict[str, object]:
    """The value of each option that gives a run these settings."""
    return {
        "--servers": settings.servers,
        "--seconds": settings.seconds,
        "--rate": settings.rate,
        "--faults": ",".join(settings.faults) or "none",
        "--machine": settings.machine,
    }


def _replay(
    settings: Settings, seed: int, trace: Path | None, timeline: Path | None, as_json: bool
) -> int:
    """Run one seed in this process, and write its events to the files that are given."""
    started = time.monotonic()
    world = World(settings, seed, keep_all_events=trace is not None or timeline is not None)
    report = Report()
    report.add(run_world(world))
    _print_report(report, settings, time.monotonic() - started, as_json)

    if trace is not None:
        try:
            with trace.open("w", encoding="utf-8") as file:
                file.writelines(f"{line(event)}\n" for event in world.recent_events)
        except OSError as error:
            raise _Lost(
                f"the trace can't be written to {trace} ({error.strerror}). Give another file with"
                " --trace."
            ) from None

    if timeline is not None:
        faults = ", ".join(sorted(world.drawn_faults.faults)) or "none"
        failures = " ".join(f"{failed.check}: {failed.message}" for failed in report.failed)
        comment = f"Faults: {faults}. {failures}"
        write_page(world.timeline(f"Simulation with seed {seed}", comment), timeline)
    return report.status


def _plant(name: str, first_seed: int, timeline: Path | None, as_json: bool) -> int:
    """Simulate with the deliberate bug `name`, or with each bug in turn for `all`, and print which
    check detected it. Write the bug's HTML page to `timeline` if that is given. Returns the exit
    status: 1 if a bug was missed, otherwise 0.
    """
    chosen = list(SCENE_BUGS.values()) if name == "all" else [SCENE_BUGS[name]]

    status = 0
    for plant in chosen:
        outcome = run_planted_bug(plant, first_seed)
        _print_plant(plant, outcome, as_json)

        if isinstance(outcome, Missed):
            status = 1
        elif timeline is not None:
            shown, verdict = bug_timeline(plant)
            click.echo(verdict, err=as_json)
            write_page(shown, timeline)
    return status


def _print_plant(plant: PlantedBug, outcome: Caught | Missed, as_json: bool) -> None:
    if as_json:
        fields: dict[str, object] = {"plant": plant.name, "caught": isinstance(outcome, Caught)}
        if isinstance(outcome, Caught):
            fields |= {"check": outcome.check, "seed": outcome.seed, "seeds": outcome.seeds}
        click.echo(json.dumps(fields))
    elif isinstance(outcome, Caught):
        where = f"at seed {outcome.seed} after {outcome.seeds} seeds"
        click.echo(f"{plant.name} caught by {outcome.check} {where}")
    else:
        click.echo(f"{plant.name} MISSED")
