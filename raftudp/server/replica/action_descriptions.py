"""Describes administrative actions and restores for the log."""

from typing import Final, assert_never

from raftudp.core.store.restores.commands import BeginRestore, CancelRestore
from raftudp.formats.wire.admin_messages import (
    AddMember,
    AdminAction,
    CreateCluster,
    ForceSkip,
    OpenCluster,
    OpenForRestore,
    RaiseLevel,
    RecoverEpoch,
    RemoveMember,
    SkipCommand,
    StartMachine,
    Stop,
    Transfer,
)
from raftudp.server.replica.received import ActionDescription

ACCEPTED: Final = "accepted"
UNKNOWN: Final = "unknown"
"""The outcome of an action whose leader lost leadership before the action was committed."""


def describe(action: AdminAction | BeginRestore | CancelRestore) -> ActionDescription:  # noqa: PLR0911  # one case for each action
    """Return the name, the text and the fields with which the log records an action."""
    match action:
        case Stop():
            return ActionDescription("stop", "stop", {})
        case Transfer(""):
            return ActionDescription("transfer", "hand leadership to a follower", {})
        case Transfer(name):
            return ActionDescription("transfer", f"hand leadership to {name}", {"other": name})
        case CreateCluster():
            return ActionDescription("create-cluster", "create a cluster", {})
        case OpenCluster():
            return ActionDescription("open-cluster", "open the cluster to clients", {})
        case OpenForRestore():
            return ActionDescription("open-for-restore", "open the cluster for a restore", {})
        case RecoverEpoch(cluster):
            text = f"recover the cluster in recovery epoch {cluster.epoch}"
            return ActionDescription("recover", text, {"epoch": cluster.epoch})
        case RemoveMember(name):
            return ActionDescription("remove-member", f"remove the member {name}", {"other": name})
        case AddMember(name):
            return ActionDescription("add-member", f"let {name} join again", {"other": name})
        case RaiseLevel(level):
            text = f"raise the feature level to {level}"
            return ActionDescription("raise-level", text, {"feature_level": level})
        case StartMachine():
            return ActionDescription("start-machine", "start the state machine", {})
        case SkipCommand(index):
            return ActionDescription("skip", f"skip the command at index {index}", {"index": index})
        case ForceSkip(index):
            text = f"skip the command at index {index} by force"
            return ActionDescription("force-skip", text, {"index": index})
        case BeginRestore(name=file):
            return ActionDescription("restore", f"restore the backup {file!r}", {"file": file})
        case CancelRestore():
            return ActionDescription("cancel-restore", "cancel the restore", {})
        case _:
            assert_never(action)
