"""Recognises the keys in which programs such as Patroni record their leaders. By default, a restore
leaves these keys unchanged.
"""

import re
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from raftudp.core.store.keys.intervals import prefix_end


class KnownProgram(NamedTuple):
    """A program, such as Patroni, that records its leader in the cluster and whose keys a restore
    recognises. Each installation has a *folder*: the prefix of its keys, which ends with `/`.
    """

    name: str
    signs: tuple[tuple[bytes, bytes], ...]
    """Pairs of regular expressions (key pattern, value pattern) that identify the program's keys.
    The key pattern matches the end of a key. Everything in the key before its capturing group is
    the installation's key prefix.
    """
    signs_needed: int
    """The number of different pairs in `signs` that must match below a key prefix before that
    prefix counts as an installation of this program.
    """
    own_names: bytes
    """A regular expression that matches each of the program's keys, without the installation's key
    prefix.
    """
    has_namespace: bool
    """Whether the program keeps its installations below a common parent prefix, such as Patroni's
    `/service/`. A restore then keeps that whole prefix, unless it also has unrelated keys.
    """
    harm: str
    """The harm that restoring the program's old keys can do, as a phrase for messages."""
    steps_after_loss: str
    """The advice that is shown for an installation whose keys are in the backup, but no longer in
    the cluster. `{name}` stands for the installation's name, taken from its key prefix.
    """
    steps_after_restore: str | None = None
    """The advice that is shown if the cluster still has all of the program's installations."""
    choice_of_leader: str | None = None
    """The instructions for choosing the program's leader by hand after a restore has written the
    `guard` keys. `{name}` stands for the installation's name. None if there are no such keys.
    """
    guard: tuple[tuple[bytes, bytes], ...] = ()
    """The keys, as (name, value) pairs, that prevent the program from choosing a leader by itself.
    A restore writes them below the prefix of an installation that is in the backup, but no longer
    in the cluster. Empty if the program has no such keys.
    """
    identity: bytes = b""
    """The name of the key that marks an installation as initialised; empty if there is none.

    A restore writes this key together with the `guard` keys, even if it leaves out the
    installation's other keys. The value is that of the backup, or empty if the backup lacks the
    key.
    """

    @property
    def option(self) -> str:
        """The program's name for --include."""
        return self.name.lower()

    def owns(self, name: bytes) -> bool:
        """Whether a key belongs to this program. `name` is the key without the installation's key
        prefix.
        """
        return re.fullmatch(self.own_names, name) is not None


PROGRAMS: Final = (
    KnownProgram(
        "Patroni",
        signs=(
            (rb"/(initialize)", rb"\A\d{18,20}\Z"),  # PostgreSQL's system identifier
            (rb"/(config)", rb'"(loop_wait|maximum_lag_on_failover|synchronous_mode)":'),
            (rb"/(status)", rb'"optime":'),
            (rb"/(optime/leader)", rb"\A\d+\Z"),
            (rb"/(sync)", rb'"sync_standby":'),
            (rb"/(members/[^/]+)", rb'"conn_url": ?"postgres'),
        ),
        signs_needed=2,
        own_names=rb"initialize|config|leader|failover|history|status|optime/leader|sync|failsafe"
        rb"|members/[^/]+",
        has_namespace=True,
        harm="promote a standby that lacks rows",
        steps_after_loss="If you have removed that cluster, run `patronictl remove {name}`. See"
        " raftudp/docs/guides/etcd/patroni.md#restore-after-a-total-loss.",
        # A former primary can have the highest LSN, on a timeline that lacks later commits.
        choice_of_leader="Patroni's cluster {name} waits until you choose its primary. See"
        " raftudp/docs/guides/etcd/patroni.md#restore-after-a-total-loss.\n"
        "Start all its surviving members. Wait until this list stays the same for longer than"
        " Patroni's loop_wait (10 s by default):\n"
        "patronictl list {name}\n"
        "Unless it has a leader, promote the member with the highest timeline (TL), and among"
        " those the highest LSN:\n"
        "patronictl failover {name} --candidate MEMBER",
        # The last leader's WAL position. In every mode, a member that lags behind it is promoted
        # only by a manual failover. The new leader overwrites it. A `sync` that names nobody would
        # only work in synchronous mode, and `pause` would need an old `config`. The lag must
        # also exceed a `maximum_lag_on_failover` of 2**63 - 1, which stands for "no limit".
        guard=((b"status", b'{"optime":%d}' % (2**64 - 1)),),
        identity=b"initialize",  # without it, a member with an empty directory runs initdb
    ),
    KnownProgram(
        "Kubernetes",
        signs=(
            (
                rb"/leases/([^/]+/[^/]+)",
                rb'(?s)\A(k8s\0.{4}|\{("kind":"Lease",)?"apiVersion":")coordination\.k8s\.io/',
            ),
            # An encrypted value does not show its kind.
            (
                rb"/leases/((?:kube-node-lease/|kube-system/(?:kube|apiserver)-)[^/]+)",
                rb"\Ak8s:enc:",
            ),
        ),
        signs_needed=1,
        own_names=rb"[^/]+/[^/]+",
        has_namespace=False,
        harm="let two controllers lead at once",
        steps_after_loss="Stop the controller managers and schedulers until the restore has ended."
        " See raftudp/docs/guides/etcd/kubernetes-store.md#restore-an-older-backup.",
        steps_after_restore="Restart the controller managers and schedulers after the restore.",
    ),
)
"""The programs whose keys a restore recognises. Add new programs only at the end, because a
program's position selects the bit that records its --include option in a restore's ID.
"""
_SIGNS: Final = [
    (program, re.compile(key + rb"\Z"), re.compile(value))
    for program in PROGRAMS
    for key, value in program.signs
]
_ANY_SIGN: Final = re.compile(
    b"|".join(key.replace(b"(", b"(?:", 1) + b"$" for one in PROGRAMS for key, _ in one.signs),
    re.MULTILINE,
)
"""Finds the keys that match any pattern in `KnownProgram.signs`, in a text with one key per line.
It has no capturing groups, which would make it three times slower.
"""

type Folders = Mapping[bytes, KnownProgram]


def possible_signs(keys: Sequence[bytes]) -> list[int]:
    """Return the indexes of those of the sorted `keys` that may identify a known program."""
    start = bisect_left(keys, b"/")
    end = bisect_left(keys, prefix_end(b"/"))
    # Most slices have none. One search in all their keys shows that.
    if not _ANY_SIGN.search(b"\n".join(keys[start:end])):
        return []
    return [at for at in range(start, end) if _ANY_SIGN.search(keys[at])]


class FolderSearch:
    """Finds the installations of known programs while a backup is checked."""

    def __init__(self) -> None:
        self._seen: dict[tuple[bytes, KnownProgram], set[bytes]] = {}

    def see(self, key: bytes, value: bytes) -> None:
        """Record which `KnownProgram.signs` match a key from `possible_signs` and its value."""
        for program, of_key, of_value in _SIGNS:
            match = of_key.search(key)
            if match and of_value.search(value):
                folder = key[: match.start(1)]
                signs = self._seen.setdefault((folder, program), set())
                signs.add(of_key.pattern)

    def folders(self) -> Folders:
        """The programs that were found, by the key prefix of each installation. A prefix counts if
        at least `signs_needed` of the program's patterns have matched below it.
        """
        seen = self._seen.items()
        return {folder: one for (folder, one), signs in seen if len(signs) >= one.signs_needed}
