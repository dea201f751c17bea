"""Checks the requests, files and results of simulated backup and restore commands against the
committed logs.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Outcome
from raftudp.core.store.restores.commands import LeaseRule, Source, SwitchRestore
from raftudp.limits import TTL_MS_MINIMUM
from raftudp.operations.administration.restore_steps import RestoreStage
from raftudp.simulation.checks.history import KnownEffect, OperationKind, Recorded
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.models.restore_model import Switched
from raftudp.simulation.models.witness import Model
from raftudp.simulation.restores.commands import RestoreCommand, SentCommand, SimulatedCommand
from raftudp.simulation.restores.files import ETCD_NAME, SimulatedBackup


def check_commands(commands: Sequence[SimulatedCommand], models: Mapping[Cluster, Model]) -> None:
    """Raise Violation unless the results recorded by the backup and restore commands agree with the
    committed logs.
    """
    for command in commands:
        for sent in command.sent:
            if sent.outcome is not None and sent.cluster is not None:
                _check_outcome(sent, models[sent.cluster])

    by_id = {one.restore_id: one for one in commands if isinstance(one, RestoreCommand)}
    for model in models.values():
        for switched in model.restores.switches:
            _check_whole_file(by_id[switched.begin.restore_id], switched)
            _check_options(by_id[switched.begin.restore_id], switched)

    for command in commands:
        for file in command.fetched:
            _check_backup(file, models[file.facts.cluster])

    finished = set()
    for cluster, model in models.items():
        for switched in model.restores.switches:
            finished.add(switched.begin.restore_id)
            command = by_id[switched.begin.restore_id]
            _check_saved(command, switched, cluster)

            moment = command.before_expiry
            expired_at = model.first_expiries.get(switched.index)
            if (
                moment
                and moment.cluster == cluster
                and expired_at
                and expired_at <= moment.committed
            ):
                raise Violation("lease", f"a time to live of {command.file} has ended early")

    for restore_id, command in by_id.items():
        stage = command.stage
        is_finished = restore_id in finished
        if stage is not RestoreStage.SWITCHING and is_finished != (stage is RestoreStage.RESTORED):
            raise Violation("restore outcome", f"{command.name} wrongly reports {stage.name}")


def _check_outcome(sent: SentCommand, model: Model) -> None:
    outcomes = []
    for _, executed, outcome in model.restores.outcomes:
        is_same_kind = type(executed) is type(sent.operation)
        # The first two fields identify a command. The leader may change others.
        if is_same_kind and executed[:2] == sent.operation[:2]:
            outcomes.append(outcome)

    if sent.outcome not in outcomes:
        raise Violation("restore outcome", f"{sent}: the log has {outcomes}")


def _check_backup(file: SimulatedBackup, model: Model) -> None:
    index = file.facts.index
    model.restores.check_open(index, index, file)
    keys = model.keyspace.between(index, index)[0].keys
    if file.contents.keys != keys:
        raise Violation("backup", f"the {file} has {file.contents.keys} at {index}, not {keys}")


def _check_whole_file(command: RestoreCommand, switched: Switched) -> None:
    wanted = command.file.contents
    facts = command.file.facts
    if command.options.keys_only:
        wanted = replace(wanted, machine=None)
    if command.options.age_ms >= TTL_MS_MINIMUM:  # that of the lease in an invented file
        wanted = replace(wanted, leases=[])
    numbers = switched.begin.revision, switched.command.latest_token
    if switched.contents != wanted or numbers != (facts.revision, facts.latest_token):
        raise Violation("whole file", f"{command.name} has restored {switched}, and not {wanted}")


def _check_options(command: RestoreCommand, switched: Switched) -> None:
    """Check that a finished restore used the lease rule and kept prefixes of its command, or their
    documented defaults.
    """
    options = command.options
    rule = command.options.leases
    if rule is None:
        in_use, if_empty = {
            Source.SAME_CLUSTER: (LeaseRule.NONE, LeaseRule.NONE),
            Source.OTHER_CLUSTER: (LeaseRule.LIVE, LeaseRule.BACKUP),
            Source.ETCD: (LeaseRule.NONE, LeaseRule.BACKUP),
        }[switched.begin.source]
        # The leases or keys that ruled out etcd's leases may have expired before the switch.
        takes_leases_of_etcd = (
            switched.begin.source is Source.ETCD
            and switched.rule is LeaseRule.BACKUP
            and not switched.living
            and switched.earlier.keys().isdisjoint(switched.contents.keys)
        )
        rule = if_empty if switched.was_closed or takes_leases_of_etcd else in_use

    has_leases = switched.living or switched.contents.leases
    keeping = switched.begin.keeping
    if keeping.prefixes != options.kept_prefixes or (has_leases and keeping.leases is not rule):
        raise Violation("restore options", f"{command.name} has used {keeping} for {options}")


def _check_saved(command: RestoreCommand, switched: Switched, cluster: Cluster) -> None:
    """Check that each value that a restore replaced is in the backup that the command saved
    beforehand, or in the restored file.
    """
    files = [command.file] if command.saved is None else [command.file, command.saved]
    safe = {(item.key, item.value) for file in files for item in file.contents.keys.values()}
    is_recovered = any(file.facts.cluster != cluster for file in command.fetched)
    for key, item in switched.earlier.items():
        if is_recovered and (item.lease or key in switched.earlier_timed):
            continue  # the recovery may have lost its expiry
        if not switched.keeps(key) and (key, item.value) not in safe:
            raise Violation("saved data", f"{command.name} has replaced {item} without saving it")


def with_restores(history: list[Recorded], commands: Iterable[SimulatedCommand]) -> list[Recorded]:
    """Return `history` with the restores added, for the linearizability search. Each restore counts
    as a write or deletion of every key outside its kept prefixes.
    """
    keys = sorted({one.key for one in history})
    joined = list(map(_without_revision_of_etcd, history))
    first_process = 1 + max((one.process for one in history), default=0)
    for process, command in enumerate(commands, first_process):
        if isinstance(command, RestoreCommand):
            joined += _switch_of(command, process, keys)
    return joined


def _without_revision_of_etcd(one: Recorded) -> Recorded:
    """Return the operation without its revision, if it read a value that was restored from etcd."""
    # A key from etcd keeps its old revision. The witness checks that.
    is_of_etcd = isinstance(one.result, bytes) and one.result.startswith(ETCD_NAME.encode())
    return one._replace(revision=None) if is_of_etcd else one


def _switch_of(command: RestoreCommand, process: int, keys: list[bytes]) -> Iterator[Recorded]:
    for sent in command.sent:
        is_done = sent.outcome is Outcome.DONE
        may_be_done = is_done or sent.returned_us is None
        if not (isinstance(sent.operation, SwitchRestore) and may_be_done):
            continue

        for key in keys:
            if key.startswith(command.options.kept_prefixes):
                continue
            item = command.file.contents.keys.get(key)
            yield Recorded(
                process=process,
                operation=OperationKind.DELETE if item is None else OperationKind.WRITE,
                key=key,
                argument=None if item is None else item.value,
                result=True if is_done and item is not None else None,
                invoked=sent.invoked_us,
                returned=sent.returned_us,
                outcome=KnownEffect.DONE if is_done else KnownEffect.UNKNOWN,
            )
