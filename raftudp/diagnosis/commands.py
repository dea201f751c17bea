"""Builds the command lines that advice offers for the user to copy."""

import shlex
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, Self

from raftudp.diagnosis.places import NOWHERE, Places, Prompt
from raftudp.system.kubernetes.pod_names import set_and_ordinal
from raftudp.system.network.addresses import is_short_form

type NamedAddresses = Sequence[tuple[str, str]]
"""The name and `host:port` of each server."""


class Site(NamedTuple):
    """The servers and file paths that an advised command needs to reach a cluster."""

    servers: NamedAddresses
    places: Places


class Subject(NamedTuple):
    """The values from which an advised command line is built.

    Unknown values become placeholders in capitals.
    """

    site: Site
    servers: Sequence[str] = ()
    """The names of the servers that the advice is about, such as those to start or to give up."""
    survivor: str | None = None
    cluster_id: bytes | None = None


NO_SITE: Final = Site((), NOWHERE)
INIT: Final = "init"
"""The command that creates a cluster in the shell of `raftudp up`, also after a total loss."""
NEW_MARKER: Final = "marker"
"""The path of the marker file in an advised `raftudp init` command, if no path is known."""
NEW_BACKUP: Final = "backup"
"""The default name of the output file in an advised `raftudp backup` command."""
UNKNOWN_NAME: Final = "NAME"
UNKNOWN_FILE: Final = "FILE"
UNKNOWN_BACKUP: Final = "BACKUP"
UNKNOWN_SAVED: Final = "SAVED"
UNKNOWN_CLUSTER: Final = "CLUSTER-ID"
UNKNOWN_ADDRESS: Final = "HOST:PORT"
UNKNOWN_MACHINE: Final = "MODULE:CLASS"
ANOTHER_TERMINAL: Final = "in another terminal (keep this shell open)"
DEFAULT_NAMESPACE: Final = "default"
"""The default namespace of `kubectl`, which advised commands leave out."""
_USE_EACH_SERVER: Final = frozenset({"init", "restore"})
"""The commands that make each listed server a member, so that their list must not be too long."""


class CommandLine(str):
    """A command line for the user to copy. The program and its arguments are also stored
    separately, so that the text never has to be parsed.
    """

    program: str | None
    """The program to run, such as `kubectl`. None for a command of the raftudp shell."""
    arguments: str
    note: str
    """Sentences that say what to write in place of the command's placeholders."""

    def __new__(
        cls, line: str, *, program: str | None = None, arguments: str = "", note: str = ""
    ) -> Self:
        command = super().__new__(cls, line)
        command.program = program
        command.arguments = arguments
        command.note = note
        return command

    @property
    def runs_raftudp(self) -> bool:
        """Whether the program is `raftudp` itself, on the user's machine."""
        return self.program == "raftudp"

    def with_placeholder(self, placeholder: str, meaning: str) -> CommandLine:
        """Return this command with a further note on what to write in place of `placeholder`."""
        note = f"{self.note} Replace {placeholder} by {meaning}.".lstrip()
        return CommandLine(self, program=self.program, arguments=self.arguments, note=note)

    def remedy(self, text: str, places: Places) -> Remedy:
        """Return this command as a `Remedy` that is introduced by `text`, such as "To do this".

        If the user is in the raftudp shell and the command is a separate program, the remedy says
        to run it in another terminal.
        """
        line = str(self)
        if places.prompt is Prompt.TERMINAL or self.program is None:
            return Remedy(text, line, self.note)
        if places.programs is not None and self.runs_raftudp:
            line = f"{shlex.quote(f'{places.programs}/raftudp')} {self.arguments}"
        return Remedy(f"{text}, run this {ANOTHER_TERMINAL}", line, self.note, needs_terminal=True)


class Remedy(NamedTuple):
    """A command, and what it is for."""

    text: str
    """The words that introduce the command, such as "To start it", without the final colon."""
    command: str
    note: str = ""
    needs_terminal: bool = False
    """Whether the command must be run in another terminal, because the user is in the raftudp
    shell.
    """

    def __str__(self) -> str:
        return "\n".join(filter(None, (f"{self.text}:", self.command, self.note)))

    @property
    def line(self) -> str:
        """The introduction, note and command in one line, for logs."""
        if not self.note:
            return f"{self.text}: {self.command}"

        clause = self.note[0].lower() + self.note[1:].removesuffix(".")
        return f"{self.text} ({clause}): {self.command}"


def in_shell(servers: NamedAddresses, places: Places, line: str) -> CommandLine:
    """Return `line`, a command of the raftudp shell, in the form that works where the user
    types.
    """
    if places.prompt is not Prompt.TERMINAL:
        return CommandLine(line)
    if places.known_in_pod is not None:
        return _in_pod(["raftudp-shell"], servers, places, ["-c", line])
    return shell_command(servers, places, "-c", line)


def asking(site: Site, *words: str) -> CommandLine:
    """Like `in_shell`, for a command that may ask for confirmation. `-c` never asks."""
    if site.places.prompt is not Prompt.TERMINAL:
        return CommandLine(shlex.join(words))
    return client_command(site, *words)


def start_command(names: Iterable[str]) -> CommandLine:
    """The command that starts the named servers in the shell of `raftudp up`."""
    return CommandLine(shlex.join(["start", *names]))


def scale(it: Subject) -> CommandLine:
    """Build the `kubectl scale` command that gives the StatefulSet pods for all of `it.servers`."""
    pods = filter(None, map(set_and_ordinal, it.servers))
    stateful_set, last = max(pods)
    words = ("statefulset", stateful_set, f"--replicas={last + 1}")
    return kubectl_command(it.site.places.namespace, "scale", *words)


def host_command(it: Subject, *program: str) -> CommandLine:
    """Build a command that runs `program` with the host of `it.servers[0]` as its last argument.

    That server may be given by name or by address.
    """
    server = it.servers[0]
    address = dict(it.site.servers).get(server, server)
    host, _, _ = address.rpartition(":")
    return _line([*program, host.strip("[]")])


def shell_command(servers: NamedAddresses, places: Places, *words: str) -> CommandLine:
    """Build the `raftudp-shell` command for `servers`, with `words` as further arguments."""
    return _line(["raftudp-shell", "--servers", _addresses(servers), *_files(places), *words])


def status(it: Subject) -> CommandLine:
    return in_shell(*it.site, "status")


def recover(it: Subject) -> CommandLine:
    """Build the command that recovers the cluster from `it.survivor`, and declares the data of
    `it.servers` permanently lost.
    """
    survivor = it.survivor or UNKNOWN_NAME
    if it.site.places.prompt is Prompt.SHELL_OF_UP:
        return CommandLine(shlex.join(["recover", survivor, *_gone(it)]))
    return _command("recover", *it.site, ["--from", survivor, "--accept-data-loss", *_gone(it)])


def init(it: Subject, *options: str) -> CommandLine:
    servers, places = it.site
    if places.prompt is Prompt.SHELL_OF_UP:
        return CommandLine(INIT)

    with_marker = places._replace(marker=places.marker or NEW_MARKER)
    return _command("init", servers, with_marker, options)


def replace(it: Subject) -> CommandLine:
    """Build the `init` command that replaces a lost cluster by an empty cluster. The servers in
    `it.servers` are left out, and their data is declared permanently lost.
    """
    if it.site.places.prompt is Prompt.SHELL_OF_UP and not it.servers:
        return CommandLine(INIT)
    site, words = _after_loss(it)
    return _with_cluster_note(_command("init", *site, words), it)


def restore_after_loss(it: Subject) -> CommandLine:
    """Build the `raftudp restore --after-total-loss` command, which replaces a lost cluster from a
    backup. In a pod the command gets --yes, because it reads the backup from standard input and so
    can't ask for confirmation.
    """
    site, words = _after_loss(it)
    if site.places.known_in_pod is not None:
        words += ["--yes", _cluster_id(it)]
    return _with_cluster_note(_restore(site, words), it)


def _after_loss(it: Subject) -> tuple[Site, list[str]]:
    others = [(name, address) for name, address in it.site.servers if name not in it.servers]
    places = it.site.places
    if it.servers and places.is_pod_guessed:
        places = places._replace(known_in_pod=())  # a newer pod may list the servers that are gone

    return Site(others, places), ["--after-total-loss", _cluster_id(it), *_gone(it)]


def _cluster_id(it: Subject) -> str:
    return UNKNOWN_CLUSTER if it.cluster_id is None else it.cluster_id.hex()


def _with_cluster_note(command: CommandLine, it: Subject) -> CommandLine:
    if it.cluster_id is None:
        return command.with_placeholder(UNKNOWN_CLUSTER, "the `cluster_id` in the marker file")
    return command


def client_command(site: Site, *words: str) -> CommandLine:
    """Build the command `raftudp WORDS` with the servers and the key file, but no marker file."""
    servers, places = site
    if places.known_in_pod is not None:
        return _in_pod(["raftudp", *words], servers, places, [])
    key = _files(places._replace(marker=None))
    return _line(["raftudp", *words, "--servers", _addresses(servers), *key])


def backup(it: Subject, *options: str, file: str = NEW_BACKUP) -> CommandLine:
    """Build the `raftudp backup` command that writes to `file` on the user's machine."""
    servers, places = it.site
    if places.known_in_pod is not None:
        listed = _servers_option(servers, places)
        words = ("exec", places.pod, "--", "raftudp", "backup", *listed, *options, "-")
        return kubectl_command(places.namespace, *words, redirect=f" > {shlex.quote(file)}")
    key = [] if places.key_file is None else ["--key-file", places.key_file]
    return _line(["raftudp", "backup", "--servers", _addresses(servers), *key, *options, file])


def guarded_backup(it: Subject, *options: str, file: str = NEW_BACKUP) -> CommandLine:
    """Like `backup`, but the user's shell does not empty an existing `file` for a pod's output."""
    command = backup(it, *options, file=file)
    if it.site.places.known_in_pod is None:
        return command

    # The user's shell creates the file. It has secrets, and an existing one may be the only copy.
    guarded = f"(umask 077; set -C; {command})"
    return CommandLine(guarded, program=command.program, arguments=command.arguments)


def member_backup(it: Subject) -> CommandLine:
    """Build the `raftudp backup --from` command that saves the data of `it.survivor`. The file is
    named after that server, so that an earlier backup is unlikely to have the same name.
    """
    member = it.survivor or UNKNOWN_NAME
    return guarded_backup(it, "--from", member, file=f"{NEW_BACKUP}-of-{member}")


def restore(it: Subject) -> CommandLine:
    """Build the `raftudp restore` command for a cluster without data."""
    return _restore(it.site, [])


def resume_restore(it: Subject, *, saves: bool = False) -> CommandLine:
    """Build the `raftudp restore --resume` command that finishes an already confirmed restore.

    `saves` is true if the cluster has data that the restore must save first.
    """
    words = ["--resume", "--yes", _cluster_id(it)]
    return _with_cluster_note(_restore(it.site, words, saves=saves), it)


def _restore(site: Site, words: Sequence[str], *, saves: bool = False) -> CommandLine:
    """The command line of a restore."""
    # A pod reads and writes the files of the user's machine through its standard streams.
    places = site.places
    meaning = "the file of the backup"
    if places.known_in_pod is None:
        command = _command("restore", *site, [*words, UNKNOWN_BACKUP])
        return command.with_placeholder(UNKNOWN_BACKUP, meaning)

    redirect = f" < {UNKNOWN_BACKUP}"
    if saves:
        words = [*words, "--save-current", "-"]
        redirect = f"{redirect} > {UNKNOWN_SAVED}"
        meaning += f", and {UNKNOWN_SAVED} by a new file for the present data"
    command = _in_pod(["raftudp", "restore", "-"], *site, words, redirect)
    return command.with_placeholder(UNKNOWN_BACKUP, meaning)


def cancel_restore(it: Subject) -> CommandLine:
    return _command("restore", *it.site, ["--cancel"])


def serve_command(
    servers: NamedAddresses, name: str, places: Places, *, has_machine: bool = False
) -> CommandLine:
    """Build the `raftudp serve` command for the server `name`, which need not be in `servers`.
    `has_machine` says that the other replicas run a user's state machine.
    """
    address = dict(servers).get(name, UNKNOWN_ADDRESS)
    listed = {**dict(servers), name: address}
    words = ["raftudp", "serve", "--name", name, "--listen", address]
    words += ["--servers", _named(list(listed.items()))]
    words += _files(places)

    if has_machine:
        command = _line([*words, "--machine", UNKNOWN_MACHINE])
        command = command.with_placeholder(
            UNKNOWN_MACHINE, "the state machine of the other replicas"
        )
    else:
        command = _line(words)
    if name in dict(servers):
        return command
    return command.with_placeholder(UNKNOWN_ADDRESS, "its address")


def kubectl_command(
    namespace: str | None, verb: str, *words: str, redirect: str = ""
) -> CommandLine:
    """A `kubectl` command for the user to copy. It has `-n` only outside the default namespace."""
    where = [] if namespace in (None, DEFAULT_NAMESPACE) else ["-n", namespace]
    return _line(["kubectl", verb, *where, *words], redirect)


def _line(words: Sequence[str], redirect: str = "") -> CommandLine:
    line = shlex.join(words) + redirect
    arguments = shlex.join(words[1:]) + redirect
    return CommandLine(line, program=words[0], arguments=arguments)


def _gone(it: Subject) -> list[str]:
    return [word for name in it.servers for word in ("--gone", name)]


def _addresses(servers: NamedAddresses) -> str:
    return ",".join(address for _, address in servers)


def _named(servers: NamedAddresses) -> str:
    return ",".join(f"{name}={address}" for name, address in servers)


def _files(places: Places) -> list[str]:
    options = (("--key-file", places.key_file), ("--marker", places.marker))
    return [word for option, path in options if path is not None for word in (option, path)]


def _in_pod(
    program: list[str],
    servers: NamedAddresses,
    places: Places,
    words: Sequence[str],
    redirect: str = "",
) -> CommandLine:
    """Build the `kubectl exec` command that runs `program` in a pod."""
    is_exact = not _USE_EACH_SERVER.isdisjoint(program)
    listed = _servers_option(servers, places, is_exact=is_exact)
    streams = "-i" if redirect else "-ti"  # a terminal changes binary data
    words = [streams, places.pod, "--", *program, *listed, *words]
    return kubectl_command(places.namespace, "exec", *words, redirect=redirect)


def _servers_option(
    servers: NamedAddresses, places: Places, *, is_exact: bool = False
) -> list[str]:
    """Return --servers for a command in a pod, or nothing if the pod's settings have all `servers`.

    A shorter form of an address in those settings counts as a match. With `is_exact`, the settings
    must have no other servers either.
    """
    known = dict(places.known_in_pod or ())
    has_all = all(
        name in known and is_short_form(known[name], address) for name, address in servers
    )
    has_others = len(known) > len(servers)
    if has_all and not (is_exact and has_others):
        return []

    if UNKNOWN_NAME in dict(servers):
        return ["--servers", _addresses(servers)]
    return ["--servers", _named(servers)]


def _command(
    name: str, servers: NamedAddresses, places: Places, words: Sequence[str]
) -> CommandLine:
    if places.known_in_pod is not None:
        return _in_pod(["raftudp", name], servers, places, words)

    where = ["--servers", _named(servers), "--marker", places.marker or UNKNOWN_FILE]
    key = _files(places._replace(marker=None))
    command = _line(["raftudp", name, *where, *key, *words])
    if places.marker:
        return command

    meaning = "the path of the marker file, which `raftudp init` created"
    return command.with_placeholder(UNKNOWN_FILE, meaning)
