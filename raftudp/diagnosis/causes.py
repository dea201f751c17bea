"""The causes that a diagnosis can find. raftudp/docs/reference/causes.md explains each of them."""

from enum import StrEnum


class Cause(StrEnum):
    """Why a cluster does not work, or needs attention. Programs get the value as a plain `str`."""

    NONE = "none"
    """Nothing is wrong."""

    # No server answers
    NOT_RUNNING = "not-running"
    WRONG_KEY = "wrong-key"
    NAME_NOT_RESOLVED = "name-not-resolved"
    NO_ANSWER = "no-answer"

    # There is no leader
    ELECTION = "election"
    MEMBERS_DOWN = "members-down"
    MEMBERS_CATCHING_UP = "members-catching-up"
    MEMBERS_APART = "members-apart"
    VOTES_REFUSED = "votes-refused"

    # An administrator must act
    NOT_CREATED = "not-created"
    LEADER_UNREACHABLE = "leader-unreachable"
    MEMBERS_WITHOUT_PODS = "members-without-pods"
    NOT_OPEN = "not-open"
    QUORUM_LOST = "quorum-lost"
    SPLIT_BRAIN = "split-brain"
    TOTAL_LOSS = "total-loss"
    RESTORE_INTERRUPTED = "restore-interrupted"
    MACHINE_STOPPED = "machine-stopped"
    WRONG_SETTINGS = "wrong-settings"
    OTHER_CLUSTER = "other-cluster"

    # The cluster works, but needs attention
    WRITES_LOST = "writes-lost"
    RESTORE_RUNNING = "restore-running"
    MACHINE_DIFFERS = "machine-differs"
    STORE_FULL = "store-full"
    MEMBER_DOWN = "member-down"
    MEMBER_OUTDATED = "member-outdated"
    MEMBER_APART = "member-apart"
    CERTIFICATE_EXPIRED = "certificate-expired"
    CERTIFICATE_EXPIRING = "certificate-expiring"
    REMOVED = "removed"
    CATCHING_UP = "catching-up"
    FREQUENT_ELECTIONS = "frequent-elections"
    SLOW_DISK = "slow-disk"
    OVERLOADED = "overloaded"
    LONG_ROUND_TRIP = "long-round-trip"
    SLOW_MEMBER = "slow-member"
    FILE_REFUSED = "file-refused"
    BACKUP_FAILED = "backup-failed"
    BACKUP_OVERDUE = "backup-overdue"
