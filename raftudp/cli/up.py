"""`raftudp up`: run a whole cluster on this machine."""

import os
import shlex
import sys
import time
from contextlib import ExitStack, nullcontext, suppress
from pathlib import Path

import click

from raftudp.client.blocking_client import Client
from raftudp.client.steps import AdminSteps
from raftudp.common.connection import find_connection, recorded
from raftudp.common.program import examples, option, possible_path
from raftudp.common.server_lists import addresses_in
from raftudp.common.user_files import is_pipe
from raftudp.core.state_machines.loading import find_machine
from raftudp.diagnosis.advice import SET_ASIDE
from raftudp.diagnosis.commands import shell_command
from raftudp.diagnosis.environment import programs_directory
from raftudp.diagnosis.places import Places, Prompt
from raftudp.errors import ConfigurationError, FoundingError, RaftudpError
from raftudp.gateways.etcd.etcd_settings import PORT as ETCD_PORT
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.http.dashboard.live_page import live_page
from raftudp.gateways.http.gateway_settings import PORT as GATEWAY_PORT
from raftudp.gateways.http.local_gateway import LocalGateway
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR
from raftudp.gateways.shared.gateway_thread import TOKEN_FILE, GatewayThread
from raftudp.limits import VOTERS_MAXIMUM
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import create_cluster
from raftudp.operations.local.controls import Controls
from raftudp.operations.local.kept_directory import BASE_PORT, REPLICAS, KeptDirectory
from raftudp.operations.local.local_cluster import (
    LocalCluster,
    initialize,
    processes_of,
    wait_until_answering,
)
from raftudp.operations.local.process_failure import ProcessFailure
from raftudp.operations.local.process_manager import CREATION_TIMEOUT_S, ProcessManager
from raftudp.operations.local.temporary_directory import TemporaryDirectory, remove_abandoned
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker
from raftudp_shell.parsing.texts import visible
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.program.options import EXIT_STATUS_HELP, WrongSettings, reading_options
from raftudp_shell.program.session import run_shell
from raftudp_shell.running.signals import Ended, ending_by_signals, undisturbed
from raftudp_shell.running.value_files import STANDARD_INPUT

WATCH_INTERVAL_S = 0.2
_IN_MEMORY = (
    "The keys are only in memory, and are lost when this ends. To keep them, use:\n"
    "raftudp up --data-directory data"
)
_NO_INPUT = (
    "The cluster stops now, because its shell has no input, as under nohup or after & in a script."
    " To keep it running, add --no-shell."
)


@click.command(
    epilog=examples("raftudp up --replicas 5 --base-port 7000", "raftudp up --data-directory data")
    + "\n\n"
    + EXIT_STATUS_HELP
)
@option(
    "--replicas",
    type=click.IntRange(1, VOTERS_MAXIMUM),
    help="Number of replicas. One or two tolerate no failure."
    f"  [default: {REPLICAS}, or as before in --data-directory]",
)
@option(
    "--base-port",
    type=click.IntRange(1, 65_535),
    help="UDP port of the first replica. The others use the ports after it."
    f"  [default: {BASE_PORT}, or as before in --data-directory]",
)
@option(
    "--gateway-port",
    type=click.IntRange(0, 65_535),
    default=GATEWAY_PORT,
    help="TCP port of the HTTP gateway. If it is 0 or in use, a free port is used.",
)
@option("--etcd", is_flag=True, help="Also serve etcd's v3 API, to all users of this machine.")
@option(
    "--etcd-port",
    type=click.IntRange(0, 65_535),
    help="TCP port of etcd's API; it implies --etcd. If it is 0, a free port is used."
    f"  [default: {ETCD_PORT}]",
)
@option(
    "--data-directory",
    metavar="DIR",
    callback=possible_path,
    help="Keep the data on disk in DIR. The next run with DIR continues the same cluster.",
)
@option(
    "--machine",
    metavar="MODULE:CLASS",
    help="Replicate your own state machine: a class in a module of the working directory or of"
    " PYTHONPATH.  [default: as before in --data-directory]",
)
@option(
    "--no-shell",
    is_flag=True,
    help="Do not open a shell; run until Ctrl-C or SIGTERM.",
)
@reading_options
@click.option(
    "--keep-going",
    is_flag=True,
    help="Continue a script after an error, also with --data-directory.",
)
def up(
    *,
    replicas: int | None,
    base_port: int | None,
    gateway_port: int,
    etcd: bool,
    etcd_port: int | None,
    data_directory: str | None,
    machine: str | None,
    no_shell: bool,
    encoding: str | None,
    commands: tuple[str, ...],
    as_json: bool,
    keep_going: bool,
) -> None:
    """Start a cluster on this machine and open the shell.

    The replicas ss-0, ss-1, ... are processes on 127.0.0.1. They stop when this command ends. Their
    data is in memory only, unless you give --data-directory.

    Commands are typed at a prompt, given with -c, or read from a pipe. The shell has all commands
    of `raftudp-shell`, and also `start`, `kill`, `pause`, `resume`, `cut`, `heal`, `forget`,
    `recover` and `init`. With --data-directory, a script ends at its first error. Without it, the
    later commands still run, because the data would end with the script.
    """
    if no_shell and commands:
        raise click.UsageError("--no-shell and -c can't be used together; leave out one of them")
    if machine is not None:
        _check_machine(machine, "--machine")

    keeps_files = False
    directory = _directory(replicas, base_port, machine, data_directory)
    try:
        with ending_by_signals():
            cluster = _cluster(directory, replicas, base_port, machine)
            try:
                status = _up(
                    cluster,
                    directory,
                    commands,
                    no_shell=no_shell,
                    gateway_port=gateway_port,
                    etcd_port=ETCD_PORT if etcd and etcd_port is None else etcd_port,
                    as_json=as_json,
                    encoding=encoding,
                    keep_going=keep_going or data_directory is None,
                )
            finally:
                with undisturbed():
                    failures = _failures(cluster)
                    processes_of(cluster).end()

        _tell_failures(failures, directory.path)
        keeps_files = bool(failures)
    except ConfigurationError as error:
        raise WrongSettings(str(error)) from error
    except RaftudpError as error:
        keeps_files = True
        raise click.ClickException(f"{error}\nThe logs are in {directory.path}") from error
    except OSError as error:
        raise click.ClickException(f"the replicas can't run ({_why(error)})") from error
    except KeyboardInterrupt, Ended:
        if not no_shell:
            raise click.ClickException(
                "interrupted before the shell was ready; all replicas are stopped"
            ) from None
        status = ExitStatus.DONE
    finally:
        if keeps_files:
            directory.leave(cluster.key_file, cluster.marker_file, directory.path / TOKEN_FILE)
        else:
            directory.remove()

    sys.exit(status)


def _check_machine(name: str, source: str) -> None:
    """Check that the state machine can be loaded, so that a wrong name or class is reported once,
    and not by each replica. `source` is where the name came from.
    """
    try:
        find_machine(name)
    except ConfigurationError as error:
        raise WrongSettings(f"{source}: {error}") from error


def _why(error: OSError) -> str:
    """Return the text of an OSError, followed by its file name if it has one."""
    name = f": {error.filename}" if error.filename else ""
    return f"{error.strerror or error}{name}"


def _directory(
    replicas: int | None, base_port: int | None, machine: str | None, data_directory: str | None
) -> TemporaryDirectory | KeptDirectory:
    """The directory of this run: the user's, or a temporary one."""
    if data_directory == "":
        raise WrongSettings("--data-directory has no value: name a directory, or leave it out")

    if data_directory is not None:
        try:
            directory = KeptDirectory(
                Path(data_directory), replicas=replicas, base_port=base_port, machine=machine
            )
        except ConfigurationError as error:
            raise WrongSettings(str(error)) from error
        if machine is None and directory.layout.machine is not None:
            source = f"--machine, as in the last run with {data_directory}"
            _check_machine(directory.layout.machine, source)
        return directory

    try:
        return TemporaryDirectory()
    except OSError as error:
        raise click.ClickException(
            f"a temporary directory can't be created ({_why(error)}). Free some space, or set"
            " TMPDIR to another directory."
        ) from None


def _cluster(
    directory: TemporaryDirectory | KeptDirectory,
    replicas: int | None,
    base_port: int | None,
    machine: str | None,
) -> LocalCluster:
    if isinstance(directory, KeptDirectory):
        replicas, base_port, machine = directory.layout
    if replicas is None:
        replicas = REPLICAS
    if base_port is None:
        base_port = BASE_PORT

    return LocalCluster(
        replicas,
        directory=directory.path,
        base_port=base_port,
        has_disks=isinstance(directory, KeptDirectory),
        machine=machine,
    )


def _up(
    cluster: LocalCluster,
    directory: TemporaryDirectory | KeptDirectory,
    commands: tuple[str, ...],
    *,
    no_shell: bool,
    gateway_port: int,
    etcd_port: int | None,
    as_json: bool,
    encoding: str | None,
    keep_going: bool,
) -> ExitStatus:
    """Start the replicas, create or continue the cluster, and run until the shell ends or a signal
    arrives.
    """
    output = Output()
    for path in remove_abandoned():
        output.note(f"removed the files of an earlier run that was killed: {path}")

    processes_of(cluster).prepare()
    before = _content_before(cluster, directory, output)
    if isinstance(directory, KeptDirectory):
        directory.settle()

    # The shell reads its input only after the start, but the program that writes to the pipe runs
    # already. A progress message would erase its question.
    has_piped_input = not no_shell and is_pipe(STANDARD_INPUT)
    progress = nullcontext if has_piped_input else output.progress
    with progress("starting the replicas"):
        processes_of(cluster).start_all()

    with cluster.client() as client, ExitStack() as until_end:
        doing = "creating the cluster" if before is None else "waiting for the cluster"
        with progress(doing):
            wait_until_answering(cluster, cluster.names)
            if before is None:
                _create(cluster, client, output)
            else:
                _bring_back(cluster, client, before, output)

        controls = Controls(cluster)
        if not commands:
            if not processes_of(cluster).has_disks:
                output.note(_IN_MEMORY)
            gateway, note = _start_gateway(cluster, controls, gateway_port, until_end)
            is_recorded = _record(cluster, gateway, until_end, output)
            output.note(note)
            output.note(_second_terminal(cluster, is_recorded=is_recorded))
        if etcd_port is not None:
            _start_etcd(cluster, etcd_port, until_end, output)

        if no_shell:
            _watch(cluster, output)
            return ExitStatus.DONE

        status = run_shell(
            client,
            named=cluster.addresses,
            commands=commands,
            as_json=as_json,
            encoding=encoding,
            keep_going=keep_going,
            processes=ProcessManager(cluster, client),
            controls=controls,
            places=Places(str(cluster.marker_file), str(cluster.key_file)),
        )

        if not commands and _has_no_input():
            output.note(_NO_INPUT)
        return status


def _has_no_input() -> bool:
    """Whether standard input is /dev/null, with which `run_guarded` also replaces a closed one."""
    return os.path.samestat(os.fstat(0), Path(os.devnull).stat())


def _content_before(
    cluster: LocalCluster, directory: TemporaryDirectory | KeptDirectory, output: Output
) -> MarkerContent | None:
    """Read the marker file, in which an earlier run recorded that it created the cluster. Returns
    None if there is no cluster yet.

    If that run was interrupted during the creation, the replicas' data is deleted and None is
    returned. No client has used that cluster, and the replicas may have other instance IDs now.
    """
    content = FileMarker(cluster.marker_file).read()
    if content is None or content.state is not MarkerState.CREATING:
        return content
    assert isinstance(directory, KeptDirectory), "a temporary directory is new"
    output.note("an earlier run was interrupted while it created the cluster; creating it again")
    directory.delete_all_data()
    _tell_set_aside(cluster, output)
    return None


def _create(cluster: LocalCluster, client: Client, output: Output) -> None:
    """Create the cluster, and print its addresses and directory."""
    settings = CommandSettings(CREATION_TIMEOUT_S, prompt=Prompt.SHELL_OF_UP)
    try:
        created = initialize(cluster, client, settings)
    except FoundingError as error:
        have_data = any(report.answer and report.answer.cluster for report in client.status())
        if cluster.marker_file.exists() or not have_data:
            raise
        output.note(str(error))  # only the marker file is missing: the data can be saved
        return

    for notice in created.notices:
        output.note(notice)
    output.note(f"{created.text}: {_places(cluster)}")
    if processes_of(cluster).has_disks:
        output.note(f"key, marker file, logs and data: {cluster.directory}")
    else:
        output.note(f"key, marker file and logs, until this ends: {cluster.directory}")


def _bring_back(
    cluster: LocalCluster, client: Client, before: MarkerContent, output: Output
) -> None:
    """Wait until the cluster of an earlier run serves clients, and print its addresses and
    directory.

    If the cluster can't serve clients, print the reason and return, so that the user can repair it
    in the shell.
    """
    cluster_id = before.cluster.cluster_id.hex()
    servers = list(cluster.addresses.items())
    marker = FileMarker(cluster.marker_file)
    settings = CommandSettings(
        CREATION_TIMEOUT_S,
        key_file=str(cluster.key_file),
        sleep=lambda pause_s: _sleep(cluster, pause_s),
        prompt=Prompt.SHELL_OF_UP,
    )

    try:
        created = create_cluster(servers, marker, AdminSteps(client), settings)
        for notice in created.notices:
            output.note(notice)

        serves = not created.notices
        became = "is running" if serves else "does not serve clients yet"
        output.note(f"cluster {cluster_id} {became}: {_places(cluster)}")
    except FoundingError as error:
        output.note(str(error))
        serves = False

    if not serves:
        _tell_set_aside(cluster, output)
    output.note(f"key, marker file, logs and data: {cluster.directory}")


def _sleep(cluster: LocalCluster, pause_s: float) -> None:
    """Sleep between two polls of the cluster. Raises RaftudpError if a replica can't run with the
    present settings.
    """
    told = [f"{name} {one.text}" for name, one in _failures(cluster).items() if one.is_permanent]
    if told:
        raise RaftudpError("\n".join(told))
    time.sleep(pause_s)


def _tell_set_aside(cluster: LocalCluster, output: Output) -> None:
    """Print the folders, if any, into which replicas have moved data that they no longer use."""
    if folders := processes_of(cluster).set_aside():
        output.note(SET_ASIDE.found(folders=", ".join(folders)).text)


def _start_gateway(
    cluster: LocalCluster, controls: Controls, port: int, until_end: ExitStack
) -> tuple[LocalGateway | None, str]:
    """Start the HTTP gateway in the background, and return it with a note for the user. If the
    start fails, the gateway is None and the note says why, because the cluster is useful without
    it.
    """
    try:
        gateway = until_end.enter_context(
            LocalGateway(cluster, port=port, more_routes=live_page(controls))
        )
    except (ConfigurationError, OSError) as error:
        return None, f"The HTTP gateway does not run: {error}"
    taken = "" if port in (0, gateway.port) else f" (port {port} is not free)"
    return gateway, (
        f"HTTP gateway and live page{taken}, token in {gateway.token_file}:\n"
        f"{gateway.sign_in_url()}"
    )


def _start_etcd(cluster: LocalCluster, port: int, until_end: ExitStack, output: Output) -> None:
    """Serve etcd's API in the background. Raises ConfigurationError."""
    api = etcd_api(EtcdSettings(ADMINISTRATOR))
    gateway = until_end.enter_context(GatewayThread(cluster, api, port=port, name="etcd"))
    if port not in (0, gateway.port):  # clients would use the other program without noticing it
        raise ConfigurationError(
            f"etcd's API can't be served: port {port} is not free. Stop the program that uses it,"
            " or give another port with --etcd-port"
        )
    endpoints = "" if gateway.port == ETCD_PORT else f" --endpoints {gateway.url}"
    output.note(
        f"etcd's API: {gateway.url}, without a token. All users of this machine can read and change"
        f" the keys:\netcdctl{endpoints} put a 1"
    )


def _record(
    cluster: LocalCluster, gateway: LocalGateway | None, until_end: ExitStack, output: Output
) -> bool:
    """Record the cluster's connection settings, so that this user's commands and clients find it
    without options. Returns False if the record can't be written.
    """
    servers = ",".join(f"{name}={address}" for name, address in cluster.addresses.items())
    more = () if gateway is None else (gateway.url, str(gateway.token_file.absolute()))
    try:
        until_end.enter_context(recorded(servers, cluster.key_file, cluster.marker_file, *more))
    except OSError as error:
        output.note(f"other programs need --servers and --key-file for this cluster: {_why(error)}")
        return False
    return True


def _second_terminal(cluster: LocalCluster, *, is_recorded: bool) -> str:
    """Return the note on how to open another shell. It has the program's path if a new terminal may
    not find the program.
    """
    programs = programs_directory()
    path = f"{shlex.quote(programs)}/" if programs else ""
    if is_recorded and _is_found(cluster):
        return f"In another terminal: {path}raftudp shell"

    places = Places(str(cluster.marker_file), str(cluster.key_file))
    command = shell_command(list(cluster.addresses.items()), places)
    return f"In another terminal:\n{path}{command}"


def _is_found(cluster: LocalCluster) -> bool:
    """Whether a command without options would connect to `cluster`. It may not, if environment
    variables name another cluster or a second `raftudp up` is running.
    """
    try:
        found = find_connection()
    except ConfigurationError:
        return False
    servers = set(addresses_in(found.servers))
    is_own_key = found.key_file == str(cluster.key_file.absolute())
    return is_own_key and servers == set(cluster.addresses.values())


def _places(cluster: LocalCluster) -> str:
    """Format the addresses of the replicas: as a range such as `127.0.0.1:6000-6002` if standard
    error is a terminal, and otherwise as a list of names and addresses.
    """
    if not sys.stderr.isatty():
        return ", ".join(f"{name} at {address}" for name, address in cluster.addresses.items())
    first, *others = cluster.addresses.values()
    return f"{first}-{others[-1].rpartition(':')[2]}" if others else first


def _watch(cluster: LocalCluster, output: Output) -> None:
    """Run until a signal arrives, and report replicas that end by themselves."""
    processes = processes_of(cluster)
    with suppress(KeyboardInterrupt, Ended):
        told: set[str] = set()
        while True:
            for name in processes.ended() - told:
                failure = processes.failure(name)
                how = "has ended" if failure is None else failure.text
                output.note(f"{name} {how}; its log is {cluster.directory}/{name}.log")
                told.add(name)
            time.sleep(WATCH_INTERVAL_S)


def _failures(cluster: LocalCluster) -> dict[str, ProcessFailure]:
    """Return the failure of each replica process that has failed, by replica name."""
    processes = processes_of(cluster)
    found = {name: processes.failure(name) for name in cluster.names}
    return {name: failure for name, failure in found.items() if failure is not None}


def _tell_failures(failures: dict[str, ProcessFailure], directory: Path) -> None:
    """Report the replicas that ended with an error."""
    for name, failure in failures.items():
        click.echo(f"{name} {visible(failure.text)}; its log is {directory}/{name}.log", err=True)
