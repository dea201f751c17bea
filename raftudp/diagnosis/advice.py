"""The table of all advice: for each case its cause, problem, next step and command.

`{servers}` lists names, and `{servers:is|are}` chooses the form for one or for several.
`{cluster}` is "the cluster" with its ID, and `{file}` is the marker file.
"""

from raftudp.common.python_advice import REPEAT_CALL
from raftudp.diagnosis import commands
from raftudp.diagnosis.commands import CommandLine, Subject
from raftudp.diagnosis.failed_request import Condition
from raftudp.diagnosis.finding import Case
from raftudp.diagnosis.places import Places, Prompt
from raftudp.formats.wire import replica_states

RUN_AGAIN = "Run the same command again."
"""The last sentence of an error message if repeating the command continues its work."""


def _start(it: Subject) -> CommandLine:
    return commands.start_command(it.servers)


def _kubectl(it: Subject, *words: str) -> CommandLine:
    return commands.kubectl_command(it.site.places.namespace, *words)


def other_directory_note(places: Places) -> str:
    """Return the advice to check the data directories, for `{check}` in the templates below. The
    text is empty under `raftudp up` and on Kubernetes, which choose the directory themselves.
    """
    if places.known_in_pod is not None or places.prompt is Prompt.SHELL_OF_UP:
        return ""
    return (
        "\nFirst check the empty servers. If one was started without its data directory, stop it"
        " and start it with that directory. Then nothing is lost.\n"
    )


# -- the cluster works ----------------------------------------------------------------------------

WORKS = Case("none", "The cluster works: {leader} leads, and all members answer.")
RESTORE_RUNNING = Case(
    "restore-running",
    "A restore from {it.file} is running, and has sent {it.percent} % of the data.",
    "{it.effect} until it ends. Wait for it.",
    is_urgent=True,
)
RESTORE_INTERRUPTED = Case(
    "restore-interrupted",
    "A restore from {it.file} makes no progress after {it.percent} % of the data: its command was"
    " interrupted, or is blocked.",
    "{it.effect} until you finish it or give it up. A blocked command need not be ended first.",
    "To finish it",
    commands.resume_restore,
    is_urgent=True,
)
RESTORE_OVER_DATA_INTERRUPTED = RESTORE_INTERRUPTED._replace(
    command=lambda it: commands.resume_restore(it, saves=True)
)
RESTORE_WITHOUT_OPTIONS = Case(
    "", "If it had --leases, --keep, --include or --keys-only, add them again."
)
CANCEL_RESTORE = Case("", "", "", "To give it up, and {result}", commands.cancel_restore)
STORE_FULL = Case(
    "store-full",
    "The store is full: it uses {used} of {maximum}, and writes that don't fit are refused.",
    "Delete keys that are not needed, or restart the replicas with more memory or a higher"
    " --data-bytes-maximum. `raftudp du` shows the largest prefixes.",
)
LIMIT_TOO_LOW = Case(
    "store-full",
    "The store uses {used}, which is more than the data limit of {limits}.",
    "Such a replica may run out of memory, and refuses writes that add data while it leads. Delete"
    " keys that are not needed, or restart {servers} with more memory. If you have set"
    " --data-bytes-maximum, raise that too.",
)
LIMIT_EXCEEDED = Case("", "The store is above the data limit of {limits}.")
RAISE_IN_STATEFUL_SET = Case(
    "", "Raise the memory limit in the StatefulSet, because each new pod gets it from there."
)
CERTIFICATE_EXPIRED = Case(
    "certificate-expired",
    "The TLS certificate '{it.subject}' of {servers} expired at {it.expires}, so clients can't"
    " connect there.",
    "Renew {it.path}, or the Secret that it comes from. No restart is needed. If you have done"
    " that, look for certificate_invalid in the gateway's log.",
)
CERTIFICATE_EXPIRING = CERTIFICATE_EXPIRED._replace(
    cause="certificate-expiring",
    problem="The TLS certificate '{it.subject}' of {servers} expires at {it.expires}.",
)
AUTHORITY_EXPIRED = Case(
    "certificate-expired",
    "The authority '{it.subject}' expired at {it.expires}, so its clients can't connect to"
    " {servers}.",
    "Renew it in {it.path}, or remove it if no client needs it. No restart is needed.",
)
AUTHORITY_EXPIRING = AUTHORITY_EXPIRED._replace(
    cause="certificate-expiring",
    problem="The authority '{it.subject}' for the clients of {servers} expires at {it.expires}.",
)
BACKUP_FAILED = Case(
    "backup-failed",
    "The cluster works, but the last run of its backup job has failed. {it.text}",
    "Read the log of the CronJob or of raftudp-backup.service, and start it again. If you have"
    " turned these backups off, delete the key {it.key}",
)
BACKUP_OVERDUE = BACKUP_FAILED._replace(
    cause="backup-overdue", problem="The cluster works, but a backup is overdue. {it.text}"
)
FILE_REFUSED = Case(
    "file-refused",
    "{servers} can't use {servers:its|their} {file}, so changes in it are not in force: {error}\n",
)
REPLICA_FILES_REFUSED = {
    "key_file": Case(
        "file-refused",
        "{servers} can't use {servers:its|their} key file, so the earlier keys stay in force: see"
        " keys_refused in the log.",
    ),
    "marker_file": Case(
        "file-refused",
        "{servers} can't use {servers:its|their} marker file: see marker_is_wrong in the log.",
    ),
}
REPAIR_FILES = Case("", "Repair each file before the next restart. Servers notice the change.")
MEMBER_DOWN = Case("member-down", "The cluster works, but {silence}: any further failure stops it.")
SPARE_DOWN = Case("member-down", "The cluster works, but {silence}: it tolerates another failure.")
_SPARE_STOPS = "will tolerate no further failure after the pending stops"
SPARE_STOPPING = Case("member-down", "The cluster works, but {silence}: it " + _SPARE_STOPS + ".")
ONLY_COPY = Case(
    "member-down",
    "The cluster works, but only {members} {members:has|have} the data, and {silence}.",
    "Start {servers} again: {servers:it starts empty, and gets|they start empty, and get} the data"
    " from {leader}.",
)
MEMBER_APART = Case(
    "member-apart",
    "The leader {leader} gets no answer from {servers}, although this client does.",
    "Check their addresses and keys, and that firewalls admit UDP between them in both directions.",
)
JUST_STARTED = Case(
    "catching-up",
    "{servers} {servers:has|have} just started, and the leader {leader} has not heard"
    " {servers:it|them} yet.",
    "Wait a few seconds, and ask again.",
)
RESTARTING = Case(
    "",
    "{servers} ran a moment ago, and may have just started again, as a replica does after `stop`.",
    JUST_STARTED.step,
)
STILL_UNREACHED = Case("", "If this lasts, check that NetworkPolicies admit UDP from this pod.")
OTHER_CLUSTER = Case(
    "other-cluster",
    "{servers} at {addresses} {servers:has|have} the data of another cluster than {others}.",
    "Check --servers and --data-directory. To let such a server join {cluster}, stop it, move its"
    " data directory away, and start it again.",
    is_urgent=True,
)
_CHECK_PATH = "that the address is right, and that firewalls admit UDP from this machine and back"
MEMBER_UNREACHED = Case(
    "member-down",
    "The cluster works, but this client can't reach {servers} at {addresses}.",
    "Other members hear {servers:it|them}. Check " + _CHECK_PATH + ".",
)
LEADER_UNREACHED = MEMBER_UNREACHED._replace(
    cause="leader-unreachable",
    problem="{servers} leads, but this client can't reach it at {addresses}.",
    is_urgent=True,
)
LEADER_SILENT = Case(
    "leader-unreachable",
    "The last known leader, {servers}, does not answer at {addresses}.",
    "If it has failed, the others elect a new one after their election timeout.",
)
FREQUENT_ELECTIONS = Case(
    "frequent-elections",
    "The leader changes often: {count} elections in the last {minutes} minutes.",
)
ELECTIONS_BY_PAUSES = Case(
    "",
    "{servers} stood still for up to {seconds:.1f} s, which is longer than the election timeout.",
    "Remove CPU limits, and check for swapping and other busy programs. If the pauses remain,"
    " restart the replicas one at a time with --election-timeout-ms {wanted_ms}"
    " (RAFTUDP_ELECTION_TIMEOUT_MS).",
)
ELECTIONS_BY_LONG_PAUSES = ELECTIONS_BY_PAUSES._replace(
    step="Remove CPU limits, and check for swapping, other busy programs and suspended machines."
    " An election timeout above such pauses would make each failover too slow."
)
ELECTIONS_UNEXPLAINED = Case(
    "",
    "No replica reports a pause.",
    "Look for restarts (UP in `raftudp status`) and lost datagrams (`raftudp status {leader}`). If"
    " the network stalls, raise --election-timeout-ms.",
)
RAISE_LEVEL = "When you are sure that you won't go back, run `raftudp level raise`"
UPGRADE_OPEN = Case(
    "",
    "The last step of the upgrade is open: the cluster has the feature level {level}, and all"
    " members support {supported}.",
    RAISE_LEVEL + ".",
)
CLOCKS_DIFFER = Case(
    "",
    "The clock of {ahead} is {seconds:,.0f} s ahead of that of {behind}, so merged logs are out of"
    " order.",
    "Synchronise the clocks, for example with NTP.",
)
LOSSY_PATH = Case(
    "",
    "The network is unreliable: up to {percent}% of the leader's messages or their answers are lost"
    " or late.",
    "Raft sends the messages again, so requests take longer.",
)
LOSSY_FOLLOWERS = Case(
    "",
    "Check the network between {leader} and {servers}. `raftudp status {leader}` shows the loss to"
    " each follower.",
)
REMOVED = Case(
    "removed",
    "{servers} was removed from the cluster, and can't join until you allow it.",
    "To finish the removal, stop its process, or remove its service or pod. `member add {servers}`"
    " would undo the removal.",
)
FORMER_MEMBERS = Case(
    "removed",
    "The cluster works: {leader} leads, and no recovery is needed. But the"
    " {addresses:server|servers} at {addresses}"
    " {addresses:is no longer a member, and does|are no longer members, and do} not know that.",
    "Stop {addresses:it|them}, and erase {addresses:its data directory|their data directories}."
    " Give all programs the current list of servers: {current}",
    is_urgent=True,
)
UNDO_REMOVAL = Case(
    "",
    "",
    purpose="Only if you want it back",
    command=lambda it: commands.in_shell(*it.site, f"member add {it.servers[0]}"),
)
CATCHING_UP = Case(
    "catching-up", "{servers} is not ready, because it is catching up: it can't vote yet."
)
STARTED_CATCHING_UP = CATCHING_UP._replace(
    problem="{servers} has just started, and is catching up: it can't vote yet."
)
RUNS_TWICE = Case(
    "catching-up",
    "{servers} runs twice, at {member} and at {other}.",
    "Stop one of them. The process at {other} can't vote while the one at {member} runs.",
)
JOIN_BLOCKED = Case(
    "",
    "{servers} can't join while a member is down.",
    "If {member} is gone for good, remove it with `raftudp member remove {member}`.",
)
BRING_BACK = (
    "Start {awaited:that member|those members}, or repair {awaited:its|their} machine or network."
    " If a pod is Pending after a drain, uncordon its node or add another"
)
"""How to end the wait of a replica that was told to stop."""
STOP_WAITS = Case(
    "",
    "{servers} {servers:was|were} told to stop, and {servers:waits|wait} for {awaited}, at most"
    " {left}.",
    BRING_BACK + ".",
)
STILL_NEEDED = Case("", "Don't kill {servers}: the majority needs {servers:it|them}.")
STOP_DELAYED = Case(
    "",
    "{servers} {servers:was|were} told to stop, and {servers:waits|wait} until the others can"
    " continue without {servers:it|them}, at most {left}.",
)
LEFT_BEHIND = Case(
    "member-outdated",
    "{servers} {servers:gets|get} no data, and {servers:counts|count} as down: {servers:its|their}"
    " version is too old for the feature level of the cluster.",
    "Upgrade {servers} before you stop another replica. See"
    " raftudp/docs/guides/operate/upgrade.md#a-member-is-left-behind.",
    is_urgent=True,
)
CLUSTER_OUTDATED = Case(
    "member-outdated",
    "{servers} {servers:runs|run} a version before 0.11.0, which can't work with this version of"
    " raftudp.",
    "Install 0.11.13 on all replicas first, one at a time, and begin with any that is not ready."
    " See raftudp/docs/guides/operate/upgrade.md#from-an-older-release.",
    is_urgent=True,
)
MACHINE_DIFFERS = Case(
    "machine-differs",
    "The state machine is not deterministic: {servers} had other results than the leader.",
    "Test it with `raftudp simulate --machine MODULE:CLASS`, and repair it.",
    is_urgent=True,
)
MACHINE_STOPPED = Case(
    "machine-stopped",
    "The state machine {machine} raised MemoryError on {servers}, for the command at index"
    " {index}.",
    "Restart each replica that stays at this index with more memory, one at a time.",
    is_urgent=True,
)
SKIP = "To skip the command, if no replica can execute it"
DATA_DIFFERS = Case(
    "",
    "To give such a server the data of the others, stop it, delete its data directory if it has"
    " one, and start it again.",
)
DATA_DIFFERS_HERE = Case(
    "", "", "", "Next, run", lambda it: CommandLine(" ".join(["forget", *it.servers]))
)
NEARLY_FULL = Case(
    "",
    "The store is nearly full, and then refuses writes that add data: delete keys that are not"
    " needed, or restart all replicas with more memory. `raftudp du` shows the largest prefixes.",
)
SLOW_MEMBER = Case(
    "slow-member",
    "{servers} is slow: it answers the leader after {ms:.0f} ms, and lacks {lag:,} entries.",
    "Check its disk, its processor and the network.",
)
ALL_FOLLOWERS_SLOW = Case(
    "slow-member",
    "All followers answer the leader {leader} late, after {ms:.0f} ms or more.",
    "If the replicas are not far apart, check the network and the processor of {leader}."
    " `raftudp status {leader}` shows each round trip.",
)
LONG_ROUND_TRIP = Case(
    "long-round-trip",
    "The round trip from {servers} to the other members takes {ms:.0f} ms. Each write takes at"
    " least that long, and an election about ten times as long.",
    "If the replicas are not far apart, check the network. If the leader changes although it runs,"
    " restart all replicas with --election-timeout-ms {wanted_ms} (RAFTUDP_ELECTION_TIMEOUT_MS)"
    " instead of {timeout_ms} ms.",
)
TOO_LONG_ROUND_TRIP = LONG_ROUND_TRIP._replace(
    step="Check the network, and whether the machines are overloaded."
)
_FASTER_DISK = "other programs off that disk, or give the replica a faster one"
SLOW_DISK = Case(
    "slow-disk",
    "{servers} {servers:is|are} slow: {servers:its disk|their disks} took up to {seconds:.1f} s for"
    " a write.",
    "Move " + _FASTER_DISK + ".",
)
DISK_BEHIND = Case(
    "slow-disk",
    "The {servers:disk|disks} of {servers} {servers:hangs or is|hang or are} too slow: a write has"
    " been waiting there for {seconds:.0f} s.",
    "If that time keeps growing, check the device or volume. Otherwise move " + _FASTER_DISK + ".",
)
DISK_OR_PAUSE = Case(
    "slow-disk",
    "{servers} {servers:has a slow disk, or was|have slow disks, or were} overloaded or suspended:"
    " a write took up to {seconds:.1f} s, and {servers:it|they} stood still for {pause:.1f} s.",
    "If this repeats, give the replica more processor time. If writes stay slow, move "
    + _FASTER_DISK
    + ".",
)
MEMBER_BEHIND = Case(
    "slow-member",
    "{servers} {servers:is|are} behind: {servers:it has|they have} lacked committed entries for"
    " more than {seconds:.0f} s.",
    "`raftudp status {leader}` shows how many. If this lasts, check the bandwidth from {leader} to"
    " {servers}, and {servers:its processor|their processors}.",
)
WRITES_WAIT = Case("", "Writes have to wait, because no majority stores them in time.")
NO_COMMIT = Case(
    "slow-member",
    "The leader {leader} has committed nothing for {seconds:.0f} s.",
    "`raftudp status {leader}` shows which followers lack entries. Check the network to them.",
)
ALSO_DOWN = Case("", "Also, {silence}.")
ALSO_APART = Case("", "Also, the leader gets no answer from {servers}.")
THROTTLED = Case(
    "overloaded",
    "{servers} {servers:is|are} slow: {servers:its|their} CPU limit throttled {servers:it|them} in"
    " up to {percent} % of the recent scheduling periods.",
    "Raise or remove the limit: resources.limits.cpu on Kubernetes, --cpus in Docker, or CPUQuota"
    " in systemd.",
)
TOO_MANY_REQUESTS = Case(
    "overloaded",
    "{servers} is overloaded: requests waited up to {seconds:.1f} s for their turn{dropped}.",
    "Send fewer or smaller requests, or give the replica more processor time. Its log names the"
    " clients of slow requests (client_request).",
)
OVERLOADED = Case(
    "overloaded",
    "{servers} is overloaded or was suspended: it stood still for {seconds:.1f} s.",
    "It used the processor for {used:.1f} s of them. If that is little, remove its CPU limit, or"
    " move other programs off its machine.",
)

# -- there is no leader ---------------------------------------------------------------------------

ELECTION = Case(
    "election", "There is no leader yet: an election is under way.", "It takes about a second."
)
SLOW_ELECTION = Case("", "There is no leader yet, and the election takes long.")
MEMBERS_APART = Case(
    "members-apart",
    "There is no leader, although {servers} answer this client: no majority can reach each other.",
    "Check their key files, --servers, and that firewalls admit UDP between them.",
)
VOTES_REFUSED = Case(
    "votes-refused", "There is no leader, because votes are refused.", "{servers} {refusal}."
)
TOO_FEW_VOTERS = Case(
    "members-catching-up",
    "There is no leader, because too few members have their data and can vote.",
)
NO_MAJORITY = Case(
    "members-down",
    "No majority, because {count} of {members} members {voters:answers with its|answer with their}"
    " data, and {needed} are needed: {silence}.",
    is_urgent=True,
)
NO_MAJORITY_REACHED = NO_MAJORITY._replace(
    problem="This client reaches no majority: {count} of {members} members"
    " {voters:answers with its|answer with their} data, and {needed} are needed. {silence}, but"
    " may still serve other clients."
)

# -- servers do not answer ------------------------------------------------------------------------

NOT_RUNNING = Case("not-running", "{silence}.")
ALL_STOPPED = Case("not-running", "All servers are stopped.", is_urgent=True)
NO_ANSWER = Case(
    "no-answer", "No server answers: they are stopped, can't be reached, or have another key."
)
_CHECK_THIS_MACHINE = "Check the address, and this machine's routes, IPv6 support and firewall"
CANT_SEND = Case("no-answer", "This machine can't send to {unsent}.", _CHECK_THIS_MACHINE + ".")
WRONG_KEY = Case(
    "wrong-key",
    "No server answers, although processes listen at their addresses.",
    "The most likely cause is a wrong key: use the key file of the servers.",
)
UNKNOWN_KEY = Case(
    "wrong-key",
    "{servers} {servers:gets|get} datagrams with an unknown key, so the most likely cause is a"
    " server with another key file.",
)
UNRESOLVED = Case(
    "name-not-resolved",
    "The names of the servers can't be resolved: {servers}.",
    purpose="To check it",
    command=lambda it: commands.host_command(it, "getent", "hosts"),
)
UNRESOLVED_BY_SERVER = UNRESOLVED._replace(
    problem="{name} can't resolve the name of another server: {servers}."
)
NAMES_OF_PODS = Case(
    "",
    "A pod gets its name from the StatefulSet's headless Service. That must exist, select the pods,"
    " and have `publishNotReadyAddresses: true`. Also check the spelling, that the pods exist, and"
    " the DNS of Kubernetes.",
    purpose="To see the Services",
    command=lambda it: _kubectl(it, "get", "services", "-o", "yaml"),
)
READY_PODS = Case(
    "",
    "If the pods are Ready, look for datagrams_refused in their logs: a changed Secret can take two"
    " minutes to reach all pods. Also check that NetworkPolicies admit UDP from this pod.",
)
PROCESS_FAILED = Case("", "{servers} {failure}.")
WRONG_SETTINGS = Case(
    "wrong-settings",
    "{servers[0]} {failure}.",
    "{servers} can't run with the present settings, so 'start' does not help: exit, and run"
    " `raftudp up` with other options.",
    is_urgent=True,
)
SERVES = Case("", "The cluster still serves, but any further failure stops it.")
SERVES_WITH_SPARE = Case("", "The cluster still serves, and tolerates a failure.")
SERVES_WITH_STOPPING_SPARE = Case("", "The cluster still serves, but " + _SPARE_STOPS + ".")
SERVES_NOT = Case("", "The cluster does not serve this client now.")
POD_REPORT = Case("", "Kubernetes reports for {servers}: {why}.")
POD_EVENTS = Case(
    "",
    "The events may say more, for example about a volume, a Secret or a probe.",
    purpose="To see the events",
    command=lambda it: _kubectl(it, "describe", "pod", it.servers[0]),
)
POD_NOT_CREATED = POD_EVENTS._replace(
    problem="If this lasts, the events of the StatefulSet say why.",
    command=lambda it: _kubectl(it, "describe", "statefulset", it.servers[0].rpartition("-")[0]),
)
POD_LOG = Case("", "`{command}` shows the log of the process that ended.")
POD_DETAILS = Case("", "`{command}` shows more.")
PODS_STARTED = Case("", "{servers} {servers:has|have} just {how}.", JUST_STARTED.step)
PODS_OUTDATED = Case(
    "",
    "",
    step="The StatefulSet was changed since, and Kubernetes waits for"
    " {servers:this pod|these pods}.",
    purpose="To replace {servers:it|them}, which loses no data",
    command=lambda it: _kubectl(it, "delete", "pod", *it.servers),
)
MEMBERS_WITHOUT_PODS = Case(
    "members-without-pods",
    "{servers} {servers:is a member|are members} of the cluster, but the StatefulSet is too small"
    " and has no {servers:pod for it|pods for them}. {effect}",
    "A member leaves by itself only while it runs. To get a smaller cluster, start all members,"
    " wait until they are Ready, and then scale down.",
    "To start {servers:it|them}",
    commands.scale,
    is_urgent=True,
)
REMOVE_WITHOUT_POD = Case(
    "",
    "",
    purpose="To remove the member {servers} without starting a pod",
    command=lambda it: commands.asking(it.site, "member", "remove", it.servers[0]),
)
FREE_NAME = UNDO_REMOVAL._replace(purpose="Then, to free its name for a later scale-up")

START = Case("", "", "", "To start {servers:it|them}", _start)
START_BESIDE_UP = Case(
    "", "To start {servers:it|them}, type '{line}' in the shell of `raftudp up`."
)
ASK_UP = "'why' in the shell of `raftudp up` shows whether servers are paused or cut off."
PAUSED = Case(
    "",
    "{servers} {servers:is|are} paused.",
    purpose="To let {servers:it|them} continue",
    command=lambda it: CommandLine(" ".join(("resume", *it.servers))),
)
CUT_OFF = Case(
    "",
    "{servers} {servers:is|are} cut off from the other servers.",
    purpose="To connect {servers:it|them} again",
    command=lambda it: CommandLine(" ".join(("heal", *it.servers))),
)
WORKS_WITH_FAULT = Case("member-apart", "The cluster works, but {fault}")
ALL_PAUSED = Case("no-answer", "No server answers.", is_urgent=True)
START_EMPTY = Case(
    "",
    "",
    purpose="To start {servers[0]}",
    command=lambda it: commands.serve_command(it.site.servers, it.servers[0], it.site.places),
)
START_EMPTY_WITH_MACHINE = START_EMPTY._replace(
    command=lambda it: commands.serve_command(
        it.site.servers, it.servers[0], it.site.places, has_machine=True
    ),
)
_AS_BEFORE = "Start {servers} again in the same way as before"
START_IN_MEMORY = Case("", _AS_BEFORE + ".")
START_WITH_DISK = Case("", _AS_BEFORE + ", with the same --data-directory.")
START_AS_BEFORE = Case("", _AS_BEFORE + ", with the same --data-directory if there was one.")
IF_RUNNING = Case(
    "",
    "If {servers} {servers:runs, read its log|run, read their logs}, and check --listen, the key"
    " file, and that firewalls admit UDP to {addresses}.",
)
IF_ELSEWHERE = Case(
    "",
    "If {servers:it has failed, its log says|they have failed, their logs say} why.",
    "If {servers:it runs|they run}, check the address, --listen and the firewall.",
)
FOREIGN = Case(
    "",
    "Another cluster answers at {addresses}, which counts as no answer.",
    "Leave that cluster as it is.",
)
NAMESAKES = Case(
    "",
    "{servers} {servers:answers at another address|answer at other addresses} than {addresses}, and"
    " may be the same {addresses:machine|machines}.",
    "If so, --gone is right for {addresses}, and nothing has to be switched off. Otherwise start"
    " the other {addresses:machine, if it still has its|machines, if they still have their} data.",
)
FORMER_ADDRESSES = Case(
    "",
    "The marker file has {servers} at {addresses}, where no server of this cluster answers.",
    "{addresses:A machine with that address|Machines with these addresses} may still have data.",
)
SEE_PODS = Case("", "", "", "To see the pods", lambda it: _kubectl(it, "get", "pods", "-o", "wide"))
PING = Case(
    "",
    "",
    purpose="To check the network",
    command=lambda it: commands.host_command(it, "ping", "-c", "3"),
)
RECOVER_WITHOUT = Case(
    "",
    "If {servers:its|their} data is lost forever, you can continue without {servers:it|them}.",
    purpose="To do that",
    command=commands.recover,
)
RESTORE_WITHOUT = RECOVER_WITHOUT._replace(
    purpose="To do that with a backup", command=commands.restore_after_loss
)

# -- the cluster is not created or not open -------------------------------------------------------

NOT_CREATED = Case(
    "not-created", "No cluster was created yet.", "", "To create one", commands.init, is_urgent=True
)
_WITHOUT_DISKS = (
    "{servers} {servers:has|have} no data directory, so a power failure would lose"
    " {servers:its|their} data. To keep the data on disk, restart {servers:it|them} with"
    " --data-directory."
)
NOT_CREATED_WITHOUT_DISKS = NOT_CREATED._replace(
    step=f"{_WITHOUT_DISKS} Then leave out --in-memory, which accepts that risk.",
    purpose="To create a cluster that keeps its data only in memory",
    command=lambda it: commands.init(it, "--in-memory"),
)
NOT_ALL_STARTED = Case("not-created", "No cluster was created yet, and {silence}.")
MARKER_UNREADABLE = Case(
    "not-created", "It is not known whether a cluster was created.", "{why}", is_urgent=True
)
MARKER_UNUSED = MARKER_UNREADABLE._replace(
    step="The servers are empty, but there is a marker file {file}, which was not used. Do not"
    " create a new cluster yet: other machines may still have the data. If the file is that of"
    " these servers, also from before a machine was replaced, give it with --marker to the replicas"
    " and to `raftudp why`. If it is not, move it away."
)
_IF_IT_LASTS = "That is normal for a moment after a start. If it lasts, "
_IF_RESTORING = (
    "If `raftudp restore` began it, run that command again, so that clients never see an empty"
    " store. Otherwise use `init`."
)
CREATION_INTERRUPTED = NOT_CREATED._replace(
    step="A creation is running, or was interrupted. " + _IF_RESTORING,
    purpose="To finish it",
)
NOT_OPEN = Case(
    "not-open",
    "The cluster is not open to clients yet.",
    _IF_IT_LASTS + "its creation was interrupted. " + _IF_RESTORING,
    "To finish it",
    commands.init,
    is_urgent=True,
)
REPLACEMENT_INTERRUPTED = Case(
    "not-open",
    "The cluster that replaces the lost one is not open to clients yet.",
    _IF_IT_LASTS + "its creation was interrupted. " + RESTORE_WITHOUT_OPTIONS.problem,
    "To finish it with a backup",
    commands.restore,
    is_urgent=True,
)
FINISH_EMPTY = Case(
    "", "", "", "Only if you have no backup, to let clients use an empty store", commands.init
)
EPOCH_NOT_OPEN = NOT_OPEN._replace(
    step=_IF_IT_LASTS + "the recovery to epoch {epoch} was interrupted.",
    command=commands.recover,
)
RECOVERY_INTERRUPTED = EPOCH_NOT_OPEN._replace(
    problem="The recovery from {survivor}, to epoch {epoch}, was interrupted.", step=""
)

# -- servers of two recovery epochs or clusters answer ---------------------------------------------

SPLIT_BRAIN = Case(
    "split-brain",
    "The cluster is split. It was recovered on {recovered}, in recovery epoch {epoch}. But"
    " {servers} still {servers:runs|run} with the data from before, and {effect}.",
    "\nStop {servers} now, at {addresses}. Start {servers:it|them} again when {servers:it|they} can"
    " reach {recovered}. Writes that only this old side has are then lost. A replica with a disk"
    " sets them aside, and `raftudp inspect` shows them.",
    is_urgent=True,
)
TWO_CLUSTERS = Case(
    "split-brain",
    "The servers form separate clusters, and each accepts writes: {sides}.",
    "\nCheck the list of servers. If it is right, choose the side to keep. Stop the other servers,"
    " move their data directories away, and start them again with the marker file of that side.",
    is_urgent=True,
)
STAY_OFF = Case(
    "",
    "Keep {servers} switched off until {servers:it|they} can reach {survivor}, and disable any"
    " automatic start.",
    "Servers that start with their old data and can't reach {survivor} serve that data. A"
    " majority of them also accepts writes, which are lost later.",
)
STAY_OFF_IF_OTHER = NAMESAKES._replace(
    step="If so, nothing has to be switched off. Only another machine must stay off until it can"
    " reach {survivor}, because it would serve its old data."
)

# -- data is lost, or may be ----------------------------------------------------------------------

_UP_TO = "(up to term {log.last_log_term}, index {log.last_log_index})"
_WRITES_LOST = " Writes that {survivor} did not receive will be lost."
QUORUM_LOST = Case(
    "quorum-lost",
    "Quorum lost: a majority of the members lost their data, so reads and writes are refused.",
    "{check}{survivor} has the newest copy of the data " + _UP_TO + "." + _WRITES_LOST,
    "To continue with this copy",
    commands.recover,
    is_urgent=True,
)
NEWER_COPY_POSSIBLE = QUORUM_LOST._replace(
    step="{check}{survivor} has a copy of the data " + _UP_TO + ". {silence}, and may have newer"
    " data.",
    command=None,
)
SAVE_COPY = Case("", "", "", "To save the data of {survivor} first", commands.member_backup)
NO_ROLLOUT = Case("", "Do not restart or deploy replicas until the cluster is recovered.")
SET_ASIDE = Case("", "Data that was set aside is still in {folders}")
SAVE_SET_ASIDE = Case(
    "",
    "Look for folders set-aside-* in the data directories, because they may have every write."
    " `raftudp backup --from-directory FOLDER FILE` makes a backup of one. To choose the folder,"
    " see raftudp/docs/guides/operate/recover.md#save-data-that-was-set-aside.",
)
_EMPTY = "The servers that answer are empty."
DATA_SILENT = Case(
    "members-down", _EMPTY, "{silence}, and may have the data of {cluster}.", is_urgent=True
)
DATA_SEARCH = Case("election", _EMPTY, "They look for a server with the data.")
_ALSO_LATER = "Start every other server that may have data, also those that joined later."
DATA_NOT_FOUND = Case("total-loss", _EMPTY, _ALSO_LATER, "Then, to see what to do", commands.status)
DATA_UNLISTED = DATA_NOT_FOUND._replace(
    step="Do not create a new cluster. {servers} {servers:is a member|are members} by the marker"
    " file, but missing in --servers, and may still have the data. Start {servers:it|them} first.",
    is_urgent=True,
)
DATA_ELSEWHERE = Case(
    "quorum-lost",
    "{servers} {servers:is empty, but hears|are empty, but hear} from a member that has data and is"
    " missing in --servers.",
    "Add all members to --servers, also those that joined later. If that member has just lost its"
    " data, try again.",
    is_urgent=True,
)
TOTAL_LOSS = Case(
    "total-loss",
    "Total loss: all servers are empty, but a cluster existed.",
    "{check}" + _ALSO_LATER + "\n" + SAVE_SET_ASIDE.problem + "\n"
    "If no server or folder has data, the data of {cluster} is lost."
    " If Patroni used it, follow"
    " raftudp/docs/guides/etcd/patroni.md#restore-after-a-total-loss:"
    " after the restore, it waits until you choose its primary.",
    "To create a new cluster from a backup",
    commands.restore_after_loss,
    is_urgent=True,
)
REPLACE_BY_EMPTY = FINISH_EMPTY._replace(command=commands.replace)
REPLACE_BY_BACKUP = Case(
    "", "", "", "To create it from a backup instead", commands.restore_after_loss
)
USED_BEFORE = Case("", "This client used that cluster before.")
TOTAL_LOSS_HERE = TOTAL_LOSS._replace(
    step="The data of {cluster} is lost.",
    purpose="To create a new, empty cluster in its place",
    command=commands.replace,
)
LOST_WITH_PROCESSES = Case(
    "total-loss",
    "Total loss: no server has data any more, because it was only in memory.",
    purpose="To create a new, empty cluster, start the servers, and then run 'init'",
    command=_start,
    is_urgent=True,
)

# -- why `init` refuses ----------------------------------------------------------------------------

UNCHANGED = Case("", "Nothing was changed.")
MAY_HAVE_DATA = Case(
    "members-down",
    UNCHANGED.problem,
    "{servers} {servers:does|do} not answer, and may still have data.",
)
START_SILENT = Case("", "Start {which} in the same way as before.")
STILL_HEARD = MAY_HAVE_DATA._replace(
    step="{servers} {servers:does|do} not answer this command, but still {servers:runs|run}:"
    " another server hears {servers:it|them}. Check that firewalls admit UDP to {addresses}."
)
INIT_SECOND = Case(
    "not-created",
    "No cluster was created: {servers} {servers:knows|know} that a cluster exists already, and"
    " there is no marker file {file}.",
    "Another member may still have the data. Start all members, name all of them in --servers, and"
    " give the marker file of that cluster with --marker. If its data is not needed, restart"
    " {servers} and run the same command again.",
)
INIT_WITHOUT_DISKS = Case(
    "",
    "No cluster was created: " + _WITHOUT_DISKS,
    "To keep the data only in memory, add --in-memory.",
)
INIT_FAILED = Case(
    "not-created",
    "The creation of {cluster} can't finish, because {restarted} restarted empty since it began.",
    "The cluster had no clients yet, so no data is lost.",
    "To create another cluster instead",
    commands.replace,
)
EMPTY_FIRST = Case("", "First stop {servers} and start them empty.")
INIT_IN_RECOVERY = Case(
    "not-open",
    "The recovery of {cluster} from {survivor} was interrupted.",
    purpose="To finish the recovery",
    command=commands.recover,
)
INIT_NO_LOSS = Case(
    "",
    "This is no total loss: {servers} still {servers:has|have} data. Nothing was changed.",
    purpose="To see what to do",
    command=commands.status,
)
INIT_HAS_MOVED = INIT_NO_LOSS._replace(
    problem="This is no total loss: {servers} still {servers:has|have} the data of {cluster}, at"
    " {addresses}. Nothing was changed.",
    step="--servers lacks {addresses:that address|these addresses}, so the cluster may have moved.",
)
SEPARATE_COPY = Case(
    "",
    "To make a separate copy on purpose, give the empty servers and this command a new key from"
    " `raftudp keygen`, because only the key keeps two clusters apart. Also give them a marker file"
    " of their own that does not exist yet. If they have only a copy of the marker file or its"
    " ConfigMap, delete that copy instead.",
    "Then restart all the empty servers at once, on Kubernetes by deleting their pods. Run the"
    " command without --after-total-loss.",
)
INIT_SILENT = Case(
    "",
    "No cluster was created: no answer from {names} within {timeout_s:g} s{unresolved}.",
    "Start all servers. If they run, read their logs, and check their addresses, the key, and that"
    " firewalls admit UDP. " + RUN_AGAIN,
)
INIT_CANT_SEND = Case(
    "",
    "No cluster was created: this machine can't send to {unsent}.",
    f"{CANT_SEND.step} {RUN_AGAIN}",
)
INIT_STOPPED = Case(
    "",
    "Nothing was changed: all servers must run, and 'init' checks that they have no data.",
    purpose="To start them",
    command=_start,
)
INIT_TIMEOUT = Case(
    "",
    "The creation of {cluster} did not finish within {timeout_s:g} s ({progress}).",
    "Check that all servers run, and that firewalls admit UDP between them. " + RUN_AGAIN,
)
INIT_OTHER_CLUSTER = Case(
    "",
    "{member.name} belongs to another cluster, {theirs}.",
    "Check the address {member.address}. If the data of {member.name} is not needed, start it "
    "empty. " + RUN_AGAIN,
)
OPEN_TIMEOUT = Case(
    "", "The cluster {ours} is {reached}, but {state} open to clients yet ({why}).", RUN_AGAIN
)
EPOCH_NEEDS_FLOOR = Case(
    "",
    "Nothing was changed: {servers} {servers:runs|run} a version before 0.11.0.",
    "Run this command with the version of {servers}.",
)

# -- why `recover` refuses -------------------------------------------------------------------------

NOT_GONE = Case(
    "",
    "Nothing was changed: {servers} {servers:answers and still has its|answer and still have their}"
    " data.",
    "Leave out --gone {options}.",
)
NO_COPY_ANSWERS = Case(
    "members-down",
    "Nothing was recovered: no server that answers has data.",
    "These servers do not answer, and may have it: {names}. Start them, and run the same command"
    " again.",
)
HAS_QUORUM = Case(
    "",
    "Nothing was changed. A majority of the members answers and has the data, so the cluster does"
    " not need a recovery.",
    purpose="To see when it has a leader",
    command=commands.status,
)
RECOVERED_BEFORE = Case(
    "",
    "Nothing was changed: the cluster was already recovered from {survivor}, and has a quorum.",
    purpose="If it is not open to clients yet, this opens it",
    command=commands.recover,
)
MAY_HAVE_QUORUM = MAY_HAVE_DATA._replace(
    problem="Nothing was changed. No majority answers with its data."
)
REMOVED_IS_SILENT = Case(
    "", "{servers} {servers:was|were} removed: if {servers:it stays|they stay} off, use --gone."
)
NEWER_COPY = Case(
    "quorum-lost",
    "Nothing was changed: {chosen}, and {newest} has more recent data, {end}.",
    purpose="To recover from {survivor}",
    command=commands.recover,
)
OTHER_RECOVERY = RECOVERY_INTERRUPTED._replace(
    problem="Nothing was changed: a recovery from {survivor} was interrupted, and can still be"
    " finished."
)
QUORUM_CAME_BACK = Case(
    "",
    "Nothing was changed: {servers} came back with a majority, and work without this recovery,"
    " which would discard their newer writes.\n",
    "To keep these writes, stop {survivor}, move its data directory away if it has one, and start"
    " it again. It gets the data from the others.\nTo use the older data of {survivor} instead,"
    " stop {servers}, and run the same command again.",
)
NEVER_OPEN = NOT_OPEN._replace(
    problem="Nothing was recovered: {cluster} was never open to clients, because its creation was"
    " interrupted.",
    step=_IF_RESTORING,
)
OTHERS_CAME_BACK = Case("", "Nothing was changed: other servers came back.", RUN_AGAIN)
SURVIVOR_RESTARTED = Case(
    "", "Nothing was changed: {survivor} restarted in the meantime.", RUN_AGAIN
)
SURVIVOR_LOST = Case(
    "",
    "The recovery failed: {survivor} lost its data before it started recovery epoch {epoch}.",
    "Run recover again, with another server for --from.",
)
RECOVERY_TIMEOUT = Case(
    "",
    "The recovery is not finished: {survivor} did not start recovery epoch {epoch} within"
    " {timeout_s:g} s.",
    RUN_AGAIN + " If {survivor} has lost its data too, give another server with --from.",
)
FASTER_RECOVERY = Case(
    "",
    "Another recovery was faster: from {survivor}, in recovery epoch {epoch}. It {state}.",
    purpose="If it was interrupted, this finishes it",
    command=commands.recover,
)

# -- after `init` and `recover` --------------------------------------------------------------------

REPLACED = Case(
    "", "The new cluster is empty.", "", "To restore a backup into it", commands.restore
)
RECOVERED_ALONE = Case(
    "",
    "Only {leader} has the data.",
    "Start {servers} again as soon as {servers:it|they} can reach {leader}: {servers:it|they} will"
    " get the data from there. Until then, do not stop {leader}.",
)
START_OTHERS = START._replace(purpose="To start the others, which get the data from {survivor}")
RECOVERED_ALONE_HERE = START_OTHERS._replace(
    problem="Only {survivor} has the data: do not stop it now."
)

# -- the marker file does not match the servers ----------------------------------------------------

MARKER_LOST = Case(
    "",
    "No cluster was created: {name} belongs to {cluster} already. Its marker file {file} is"
    " missing, but no data is lost.\n",
    "To write the marker file again, start all members of the cluster, and run the same command"
    " again when 'status' shows them as ready.\nIf a member is lost for good, and you have no copy"
    " of the marker file, make a backup, and load it into new, empty servers with `raftudp"
    " restore`.",
    "To make the backup",
    commands.guarded_backup,
)
NOTHING_TO_REPLACE = Case(
    "",
    "No cluster was created: the marker file {file} is missing, so there is no lost cluster to"
    " replace.",
)
INIT_OTHER_SERVERS = NEVER_OPEN._replace(
    problem="The servers differ from those in the marker file {file}: the creation of that cluster"
    " was interrupted, and can be finished with exactly its servers only."
)
INIT_MARKER_CHANGED = Case(
    "", "The marker file {file} was {how} while the cluster was created.", RUN_AGAIN
)
MARKER_MISSING = Case(
    "",
    "Nothing was recovered: the marker file {file} does not exist.",
    "Give the marker file of this cluster with --marker.",
)
MARKER_REMOVED = Case("", "The marker file {file} was removed.", "Put a copy of it back.")
MARKER_CHANGED = Case(
    "",
    "The marker file {file} was changed by another command.",
    "It now has {cluster}, in the state {state}. Check it.",
)
MARKER_OUTDATED = Case(
    "",
    "The marker file {file} is out of date: it has recovery epoch {ours.epoch}, and {name} is in"
    " epoch {theirs.epoch}.",
    "Use the latest marker file.",
)
OTHER_MARKER = Case(
    "",
    "Cluster ID mismatch: {name} belongs to {cluster}, and the marker file {file} to {ours}.",
    "Correct --servers or --marker.",
)
RESTORE_OTHER_MARKER = OTHER_MARKER._replace(
    step="No key was written. Use the marker file of these servers."
)
SAVED_OTHER_CLUSTER = Case(
    "",
    "Cluster ID mismatch: the servers belong to {cluster}, and the marker file to {ours}.",
    "Nothing was changed. Use the marker file of these servers.",
)
RESTORE_SILENT = Case(
    "",
    "No key was written: no server answers that it belongs to {cluster} of the marker file {file}.",
    "Start the servers. " + RUN_AGAIN,
)

# -- why `skip` refuses ----------------------------------------------------------------------------

SKIP_APPLIED = Case(
    "",
    "nothing was changed: index {index} is already applied on {servers}.",
    "If another replica has stopped there, restart it with more memory",
)
SKIP_SEVERAL_CLUSTERS = Case(
    "",
    "nothing was changed: the servers belong to different clusters or recovery epochs.",
    "Check --servers, or finish the recovery first. `status NAME` shows the cluster of a server",
)
SKIP_MINORITY = Case(
    "", "nothing was changed: a majority of the members must answer.", "Start {servers}"
)

# -- before servers are wiped, stopped or removed --------------------------------------------------

WOULD_LOSE_ALL = Case(
    "total-loss", "No other server that answers has data, so all data will be lost{unless}."
)
WOULD_LOSE_QUORUM = Case(
    "quorum-lost",
    "Then only {servers} {servers:has|have} data, and {needed} of {members} members are needed.",
    "Reads and writes are refused until you run 'recover', and the latest writes may be"
    " lost{unless}.",
)
WOULD_LACK_VOTERS = WOULD_LOSE_QUORUM._replace(
    problem="Then {servers} have data, but {joining} can't vote yet, and {needed} of {members}"
    " members must vote."
)
WAIT_FOR_VOTERS = Case("", "To avoid this, wait until 'members' shows that {servers} can vote.")
AVOID_LOSS = Case("", "To avoid this, first run '{start}'.")
WOULD_STOP = Case(
    "", "Only {servers} has the data. The cluster does not work until {servers} runs again."
)
WOULD_BE_FEW = Case(
    "",
    "Without {name}, {servers} {servers:is|are} left.",
    "With {count} {servers:member|members}, any failure stops the cluster.",
)

# -- what `status` says about one server, after its name -------------------------------------------

HINTS: dict[replica_states.ReplicaState, str] = {
    replica_states.NOT_INITIALISED: "is empty and belongs to no cluster yet",
    replica_states.CATCHING_UP: "is catching up, and can't vote yet",
    "no-quorum": "knows no leader. An election takes about a second",
    "quorum-lost": "has data",
    "total-loss": "is empty",
}
"""The default text that `status` prints after a server's name, by the state of the server."""
HINT_NO_RECOVERY = "is empty, and waits until the cluster is recovered"
HINT_NO_LEADER = "is empty, and waits for a leader to send it the data"
HINT_APPLYING = "is a member, and applies what was committed while it was away"
"""The text in `status` for a member that is applying its log, because it restarted with its disk or
has just received the data that it lacked.
"""
HINT_REMOVED = "was removed: stop its process. It can't join again before 'member add {name}'"
HINT_FORMER = "at {address} is no longer a member"
HINT_TWICE = "runs twice, at {member} and at {other}: stop one of them"
HINT_STOPPED = "{how}; 'start {name}' starts it again"
HINT_PAUSED = "is paused; 'resume {name}' lets it continue"
HINT_CUT_OFF = "is cut off from the other servers; 'heal {name}' connects it again"
HINT_SILENT_POD = (
    "did not answer. Kubernetes starts a stopped server again, which takes a few seconds. If this"
    " lasts, 'why' shows what to check"
)
HINT_UNRESOLVED_POD = "has no address now: its pod may be missing or starting. 'why' shows more"
HINT_UNREACHED = "does not answer this client at {address}, but is heard by {others}"
HINT_CANT_SEND = "this machine can't send to {unsent}"
HINT_WRONG_REPLICA = "{address} leads to {other}. If this lasts, check the address and DNS"
HINT_FOREIGN = "another cluster answers at {address}"
HINT_GONE = "is stopped. Its data was in memory, and is lost"
HINT_NO_POD = "has no pod, because the StatefulSet was scaled down"
HINT_NO_MEMBER = "is not a member of the cluster: it has left, or has not joined yet"
"""The text in `status` for a server that does not answer, and need not because it is not a member.
After a scale-down on Kubernetes its name can't be resolved any more.
"""

# -- what a replica says about itself -------------------------------------------------------------

_IS_EMPTY = "this server is empty, and "
OWN_SEARCH = Case("election", _IS_EMPTY + "asks the other servers whether they have data")
OWN_WAIT = Case(
    "members-down", _IS_EMPTY + "waits for answers from the other servers: start {servers}"
)
OWN_WAIT_FOR_DATA = Case(
    "members-down",
    _IS_EMPTY + "waits until a majority of the members can send it the data: start {servers}",
)
OWN_CATCHING_UP = Case(
    "catching-up",
    "catching up, and can't vote yet; if this does not end, check that --servers names a current"
    " member",
)
OWN_JOINING = Case(
    "catching-up",
    "catching up, and can't vote yet; a new name joins only while all members ({servers}) run, so"
    " if one is gone for good, remove it with `raftudp member remove NAME`",
)
OWN_APPLYING = Case("catching-up", "applying the log that it has; it is ready after that")
OWN_REMOVAL = Case(
    "removed",
    "an administrator removed this server from the cluster; stop it, or let it join again.",
    purpose="To allow it",
    command=UNDO_REMOVAL.command,
)
OWN_ELECTION = Case("election", "there is no leader yet; an election takes about a second")
OWN_NEW_POD = Case(
    "election",
    "this replica has just started, and reaches no leader yet; DNS can take {seconds} s to give out"
    " the address of a new pod",
)
OWN_SLOW_DISK = Case(
    "slow-disk",
    "there is no leader yet, and the election takes long because the disk of this replica is slow;"
    " move " + _FASTER_DISK,
)
OWN_NO_LEADER = Case(
    "members-apart",
    "this replica reaches no leader: a majority of the members ({servers}) must run and reach one"
    " another; start those that are stopped, or repair the network",
)
OWN_MINORITY = Case(
    "members-down", "{servers} {servers:does|do} not answer; start {which}, or repair the network"
)
OWN_MARKER_MISSING = (
    "the marker file {file} is missing, and this replica belongs to epoch {epoch} of {ours}:"
    " restore the marker file of that cluster; without it, replicas that lost all data look like a"
    " new cluster"
)
OWN_OTHER_MARKER = (
    "the marker file {file} is for epoch {their_epoch} of the cluster {theirs}, and this replica"
    " belongs to epoch {epoch} of {ours}: restore the latest marker file of this replica's cluster"
)
OWN_COPY = QUORUM_LOST._replace(
    step="{check}{survivor} has a copy of the data " + _UP_TO + "; 'recover' checks that none is"
    " newer." + _WRITES_LOST
)
OWN_COPY_LOST = QUORUM_LOST._replace(
    step="{check}",
    purpose="To see which server has the most recent data, and the command that continues with it",
    command=commands.status,
)

# -- why a request of a client failed -------------------------------------------------------------

SILENT_ADVICE = "start the servers, or check their addresses and the key"
_ASK_WHY = "What to do: run `raftudp why`, which names the server and the cause"
ERRORS = {
    Condition.SILENT: Case(
        "no-answer",
        "no server answered (asked {asked}){no_key}{also}.",
        "What to do: " + SILENT_ADVICE,
    ),
    Condition.OTHER_CLUSTER: Case(
        "other-cluster",
        "cluster ID mismatch: expected {ours}, got {theirs} from {servers}.",
        "What to do: check the addresses.",
    ),
    Condition.OLD_EPOCH: Case(
        "other-cluster",
        "{servers} answered with data from before a recovery of the cluster {ours}. Wait until"
        " they have joined it again",
    ),
    Condition.EMPTY: Case(
        "members-down",
        "only empty servers answered ({servers}){used}.",
        "What to do: start the other servers, if they may have data.",
        "To see more",
        commands.status,
    ),
    Condition.TOTAL_LOSS: Case(
        "total-loss", TOTAL_LOSS.problem, "", "To see what to do", commands.status
    ),
    Condition.QUORUM_LOST: Case(
        "quorum-lost", QUORUM_LOST.problem, "", "To see what to do", commands.status
    ),
    Condition.NOT_OPEN: Case(
        "not-open",
        "{servers} answered, but the cluster is not open to clients yet. "
        + _IF_IT_LASTS
        + "'raftudp init', 'raftudp restore' or 'raftudp recover' was interrupted, and 'status' in"
        " raftudp-shell shows the command that finishes it",
    ),
    Condition.NO_LEADER: Case(
        "election",
        "{servers} answered, but there is no leader now. An election takes about a second.",
        "If this lasts, a disk is slow, a machine is overloaded, or the servers can't reach one"
        " another. " + _ASK_WHY,
    ),
    Condition.SERVING: Case(
        "slow-member",
        "the leader did not answer in time. {servers} answered{also}.",
        "The usual causes are overload and a slow disk. " + _ASK_WHY,
    ),
}
"""The default advice for a failed request, by the healthiest condition that any server reported."""
ERROR_LEADER_SILENT = Case(
    "leader-unreachable",
    "{leader.name} leads according to {servers}, but did not answer this client at"
    " {leader.address}{also}.",
    "If this lasts, check " + _CHECK_PATH + ". `raftudp why` shows more",
)
ERROR_ALL_EMPTY = ERRORS[Condition.EMPTY]._replace(
    step="No cluster was created yet, or its data is lost or on other servers."
)
ERROR_SILENT_IN_POD = ERRORS[Condition.SILENT]._replace(
    step=f"What to do: {SILENT_ADVICE}. `raftudp why` in this pod shows more"
)
ERROR_ONE_SILENT = Case(
    "no-answer", "{asked} did not answer{no_key}. Start it, or check its address and the key"
)
ERROR_UP_SILENT = Case(
    "no-answer",
    "no server answered (asked {asked}): `raftudp up` has ended or was started again, or its"
    " replicas are stopped.",
    f"What to do: start it with the same options as before, and {REPEAT_CALL}",
)
ERROR_ONE_OF_UP_SILENT = Case(
    "no-answer", "{asked} did not answer. 'status' in the shell of `raftudp up` shows why"
)
ERROR_NO_STATUS = Case(
    "no-answer",
    "no server answered{no_key}.",
    "Start the servers, or check their addresses (--servers) and the key (--key-file)",
)
ERROR_CANT_SEND = Case("no-answer", "this machine can't send to {unsent}.", _CHECK_THIS_MACHINE)
ERROR_ONE_UNRESOLVED = Case("name-not-resolved", "can't resolve {unresolved}. {resolve}")
ERROR_UNRESOLVED = Case(
    "name-not-resolved", "no server could be asked: " + ERROR_ONE_UNRESOLVED.problem
)
ERROR_DATA_ELSEWHERE = ERRORS[Condition.QUORUM_LOST]._replace(
    step="Only {servers} answered, without data. Ask the other members too: replace HOST:PORT by"
    " the address of another server."
)
ERROR_MEMBERS_APART = Case(
    "members-apart",
    "{servers} answered, but they elect no leader: no majority can reach each other in time.",
    "Check the network between them. A slow disk or an overloaded machine has the same effect. "
    + _ASK_WHY,
)
ERROR_NO_MAJORITY = Case(
    "members-down",
    "this client finds no leader, so it can't read or write: only {count} of {members} servers"
    " answered{how} ({answered}), and {needed} are needed{also}.",
    "What to do: {action}",
)
