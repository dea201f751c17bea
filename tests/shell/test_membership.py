"""`members` and `member`: show and change the membership."""

import json
from collections.abc import Iterator
from contextlib import nullcontext
from textwrap import dedent
from unittest import mock

import pytest

from raftudp import Client
from raftudp.core.consensus.vocabulary import Member, Membership
from raftudp.diagnosis.places import Places
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.formats.wire.client_messages import Follower
from raftudp_shell.parsing.arguments import CommandCall, parse
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.program import launcher, session
from raftudp_shell.program.program_arguments import separate
from tests.in_memory_cluster import ELECTION_US, InMemoryCluster
from tests.shell.clusters import (
    ADDRESSES,
    MEMBERSHIP,
    change_answers,
    status_of,
    three_replicas,
    total_loss,
    without_leader,
)
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, failing, printed, printed_json, run

VACANT = Membership(
    (
        *MEMBERSHIP.members[:1],
        MEMBERSHIP.members[1]._replace(instance_id=None),
        MEMBERSHIP.members[2],
    )
)


@pytest.fixture
def removals() -> Iterator[mock.Mock]:
    """Takes the place of `Client.remove_member`, for a membership that is only reported."""
    with mock.patch.object(Client, "remove_member") as remove_member:
        yield remove_member


@pytest.fixture
def additions() -> Iterator[None]:
    """`Client.add_member` succeeds, also for a removal that is only reported."""
    with mock.patch.object(Client, "add_member"):
        yield


def members_of(cluster: InMemoryCluster) -> set[str]:
    return {member.name for member in cluster.leader().replica.latest_status.membership.members}


def test_members_in_a_table(capsys: Captured) -> None:
    """Every member, with the state that its server reports."""
    assert run(three_replicas(stopped={"ss-2"}), "members") is ExitStatus.DONE
    assert capsys.readouterr().out == dedent("""\
        NAME  INSTANCE                          VOTER  ADDRESS         STATE
        ss-0  73732d302e312e302e2e2e2e2e2e2e2e  yes    127.0.0.1:6000  ready
        ss-1  73732d312e312e302e2e2e2e2e2e2e2e  yes    127.0.0.1:6001  ready
        ss-2  73732d322e312e302e2e2e2e2e2e2e2e  yes    127.0.0.1:6002  no answer
    """)


def test_addresses_of_kubernetes_are_not_folded(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With long addresses there is no room for instance IDs. `status NAME` shows them."""
    monkeypatch.setenv("COLUMNS", "80")
    place = "ss-service.my-namespace.svc:6000"
    members = [member._replace(address=f"{member.name}.{place}") for member in MEMBERSHIP.members]
    run(three_replicas(membership=Membership(tuple(members))), "members")
    assert capsys.readouterr().out == dedent(f"""\
        NAME  VOTER  ADDRESS                                STATE
        ss-0  yes    ss-0.{place}  ready
        ss-1  yes    ss-1.{place}  ready
        ss-2  yes    ss-2.{place}  ready
    """)


def test_a_narrow_table_says_less(
    idle: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Instance IDs and addresses would be cut into pieces. `status NAME` shows them."""
    monkeypatch.setenv("COLUMNS", "40")
    assert printed(capsys, idle, "members") == dedent("""\
        NAME  VOTER  STATE
        ss-0  yes    ready
        ss-1  yes    ready
        ss-2  yes    ready
    """)


def test_members_are_in_the_order_of_their_names(capsys: Captured) -> None:
    """As in all tables. The membership has the order in which they were added."""
    membership = Membership(MEMBERSHIP.members[::-1])
    objects = printed_json(capsys, three_replicas(membership=membership), "members")
    assert [each["name"] for each in objects] == ["ss-0", "ss-1", "ss-2"]


def test_a_new_instance_is_shown_below_the_old_one(capsys: Captured) -> None:
    """Until it votes: the old instance is still the member, and the new one is catching up."""
    assert printed(capsys, three_replicas(emptied={"ss-1"}), "members") == dedent("""\
        NAME  INSTANCE                          VOTER  ADDRESS         STATE
        ss-0  73732d302e312e302e2e2e2e2e2e2e2e  yes    127.0.0.1:6000  ready
        ss-1  73732d312e312e302e2e2e2e2e2e2e2e  yes    127.0.0.1:6001  lost its data
        ss-1  73732d312e322e302e2e2e2e2e2e2e2e  no     127.0.0.1:6001  returning
        ss-2  73732d322e312e302e2e2e2e2e2e2e2e  yes    127.0.0.1:6002  ready
    """)
    objects = printed_json(capsys, three_replicas(membership=VACANT, emptied={"ss-1"}), "members")
    assert [(each["name"], each["incarnation"], each["voter"]) for each in objects[1:3]] == [
        ("ss-1", None, True),
        ("ss-1", b"ss-1.2.0........".hex(), False),
    ]


def test_two_processes_with_one_name_are_shown(capsys: Captured) -> None:
    """The member still has its data, although another process answers under its name."""
    cluster = change_answers(three_replicas(emptied={"ss-1"}), "ss-1", uptime_s=75)
    reports = status_of(cluster)
    reports[1] = reports[1]._replace(server="10.0.0.9:6001")
    with mock.patch.object(Client, "status", return_value=reports):
        out = printed(capsys, cluster, "members", "status")
    assert "yes    127.0.0.1:6001  runs twice" in out
    assert "no     10.0.0.9:6001   returning" in out
    assert "ss-1 runs twice, at 127.0.0.1:6001 and at 10.0.0.9:6001" in out


def test_a_member_without_an_instance_is_shown(capsys: Captured) -> None:
    """It counts as a member. Its instance ID is null."""
    assert "ss-1  none" in printed(capsys, three_replicas(membership=VACANT), "members")
    objects = printed_json(capsys, three_replicas(membership=VACANT), "members")
    assert objects[1] == {
        "name": "ss-1",
        "incarnation": None,
        "voter": True,
        "address": "127.0.0.1:6001",
    }


def test_a_learner_is_shown_as_no_voter(capsys: Captured) -> None:
    """If there are already enough voters, or while it is catching up."""
    objects = printed_json(capsys, three_replicas(membership=of(2)), "members")
    assert [(each["name"], each["voter"]) for each in objects] == [
        ("ss-0", True),
        ("ss-1", True),
        ("ss-2", False),
    ]


def test_a_learner_that_only_the_leader_knows_is_shown(capsys: Captured) -> None:
    """A membership has only voting members, so no other answer names this server."""
    followers = [Follower(name, 4, 0, 250, 12_500) for name in ("ss-1", "ss-2", "ss-7")]
    cluster = change_answers(three_replicas(), "ss-0", followers=followers)
    last = printed(capsys, cluster, "members").splitlines()[-1]
    assert last.split() == ["ss-7", "-", "no", "-", "learner"]
    *_, last = printed_json(capsys, cluster, "members")
    assert last == {"name": "ss-7", "incarnation": None, "voter": False, "address": None}


def test_empty_servers_know_no_membership(capsys: Captured) -> None:
    """The error has one line, and JSON has the fields."""
    assert run(total_loss(), "members", as_json=True) is ExitStatus.FAILED
    out, err = capsys.readouterr()
    assert "are empty" in err
    assert json.loads(out).keys() == {"name", "incarnation", "voter", "address", "error"}


def test_a_member_is_removed_and_added(capsys: Captured) -> None:
    """The text explains the result. JSON has the operation, the name and the outcome."""
    cluster = three_replicas()
    assert run(cluster, "member remove ss-2 --yes") is ExitStatus.DONE
    assert members_of(cluster) == {"ss-0", "ss-1"}
    assert run(cluster, "member add ss-2") is ExitStatus.DONE
    cluster.run(ELECTION_US)
    assert members_of(cluster) == {"ss-0", "ss-1", "ss-2"}
    out = capsys.readouterr().out
    assert "ss-2 is removed, and can't join again before 'member add ss-2'" in out
    assert printed_json(capsys, cluster, "member remove ss-2 --yes", "member add ss-2") == [
        {"operation": "member remove", "name": "ss-2", "outcome": "done"},
        {"operation": "member add", "name": "ss-2", "outcome": "done"},
    ]


def test_adding_an_unknown_server_shows_how_to_start_it(capsys: Captured) -> None:
    """The command is complete except for the address to listen on."""
    cluster = three_replicas(membership=MEMBERSHIP)
    places = Places("/dir/marker", "/dir/key")
    assert run(cluster, "member add new", places=places) is ExitStatus.FAILED
    err = capsys.readouterr().err
    assert "new was never removed, and joins by itself when it runs" in err
    assert "To start it, with its address in place of HOST:PORT:\n" in err
    servers = "ss-0=127.0.0.1:6000,ss-1=127.0.0.1:6001,ss-2=127.0.0.1:6002,new=HOST:PORT"
    assert err.rstrip().endswith(
        f"raftudp serve --name new --listen HOST:PORT --servers {servers} --key-file /dir/key"
        " --marker /dir/marker"
    )


@pytest.mark.usefixtures("additions")
def test_adding_a_stopped_server_shows_how_to_start_it(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Under `raftudp up`, elsewhere, and on Kubernetes."""
    removed = Membership(MEMBERSHIP.members[:2], ("ss-2",))
    cluster = three_replicas(membership=removed, stopped={"ss-2"})
    assert "in place of HOST:PORT:\nraftudp serve" in printed(capsys, cluster, "member add ss-2")
    ended = three_replicas(stopped={"ss-2"})
    processes = FakeProcessManager(ended={"ss-2"})
    run(ended, "member add ss-2", processes=processes)
    assert "To start it:\nstart ss-2\n" in capsys.readouterr().out
    with failing(NotDone("it is a member already"), "add_member"):
        run(ended, "member add ss-2", processes=processes)
    assert "it is a member already" in capsys.readouterr().err
    assert "To start it" not in printed(capsys, three_replicas(), "member add ss-2")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    run(cluster, "member add ss-2")
    assert "kubectl scale statefulset ss --replicas=3\n" in capsys.readouterr().out
    run(cluster, "member add ss-2", places=Places(namespace="raft"))
    assert "kubectl scale -n raft statefulset ss --replicas=3\n" in capsys.readouterr().out


@pytest.mark.parametrize("name", ["ss-0", "ss-1", "ss", "ss1", "other-3"])
@pytest.mark.usefixtures("additions")
def test_adding_a_server_does_not_advise_to_delete_members(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """Scaling to this name's number would delete the pods of members, or of another StatefulSet."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    others = tuple(member for member in MEMBERSHIP.members if member.name != name)
    cluster = three_replicas(
        membership=Membership(others, (name,)), stopped={name, "ss-2"} & ADDRESSES.keys()
    )
    run(cluster, f"member add {name}", places=Places(namespace="raft"))
    out = capsys.readouterr().out
    assert "scale" not in out
    assert out.endswith("kubectl get -n raft pods -o wide\n")


@pytest.mark.parametrize("answers", [True, False])
@pytest.mark.usefixtures("additions")
def test_adding_a_server_does_not_advise_to_delete_a_learner(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, answers: bool
) -> None:
    """ss-2 does not vote. Either it answers the shell, or only the leader knows it."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    cluster = three_replicas(
        stopped={"ss-1"} if answers else {"ss-1", "ss-2"},
        membership=Membership(MEMBERSHIP.members[:1], ("ss-1",)),
        followers=[] if answers else [Follower("ss-2", 4, 0, 250, 12_500)],
    )
    assert printed(capsys, cluster, "member add ss-1").endswith("kubectl get pods -o wide\n")


@pytest.mark.usefixtures("additions")
def test_the_advised_size_follows_the_ordinal_if_the_members_have_gaps(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A size that is based on the number of members would delete the pod of ss-10."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    members = (*MEMBERSHIP.members, MEMBERSHIP.members[2]._replace(name="ss-10"))
    cluster = three_replicas(membership=Membership(members, ("ss-11",)))
    assert printed(capsys, cluster, "member add ss-11").endswith("ss --replicas=12\n")


@pytest.mark.usefixtures("additions")
def test_a_member_with_a_disk_is_started_with_its_data(capsys: Captured) -> None:
    """Without its data directory, the command would start it empty."""
    out = printed(capsys, three_replicas(durability="disk", stopped={"ss-2"}), "member add ss-2")
    assert "Start ss-2 again in the same way as before, with the same --data-directory" in out
    assert "raftudp serve" not in out
    out = " ".join(printed(capsys, three_replicas(durability="disk"), "member add ss-3").split())
    assert "with a --data-directory of its own like the other servers: raftudp serve" in out


def test_nobody_is_removed_without_a_leader(capsys: Captured, removals: mock.Mock) -> None:
    """The error comes before the question."""
    questions: list[str] = []
    cluster = without_leader(three_replicas(stopped={"ss-1", "ss-2"}))
    run(cluster, "member remove ss-1", ask=lambda question: questions.append(question) or "yes")
    assert "ss-1 can't be removed now, because there is no leader" in capsys.readouterr().err
    assert not questions and not removals.called


def of(size: int) -> Membership:
    """A membership with this many members. The first three are those of the cluster."""
    further = [Member(f"ss-{n}", f"127.0.0.1:{6000 + n}", bytes([n]) * 16) for n in range(3, size)]
    return Membership((*MEMBERSHIP.members, *further)[:size])


@pytest.mark.parametrize(
    ("size", "left"),
    [
        (5, "4 members are left, which tolerate 1 failure"),
        (4, "3 members are left, which tolerate 1 failure"),
        (7, "6 members are left, which tolerate 2 failures"),
    ],
)
def test_a_removal_tells_how_many_failures_are_tolerated_after_it(
    capsys: Captured, removals: mock.Mock, size: int, left: str
) -> None:
    """If it is at least one, there is no question."""
    cluster = three_replicas(membership=of(size))
    assert run(cluster, "member remove ss-2") is ExitStatus.DONE
    assert left in capsys.readouterr().out
    removals.assert_called_once_with("ss-2")


@pytest.mark.parametrize(
    ("size", "without", "left"),
    [
        (3, "Without ss-1, ss-0 and ss-2 are left. With 2 members, any failure", "2 members are"),
        (2, "Without ss-1, ss-0 is left. With 1 member, any failure", "1 member is"),
    ],
)
def test_a_removal_after_which_any_failure_stops_the_cluster_is_asked_about(
    capsys: Captured, removals: mock.Mock, size: int, without: str, left: str
) -> None:
    """At a terminal. A script confirms it with an option."""
    cluster = three_replicas(membership=of(size))
    assert run(cluster, "member remove ss-1") is ExitStatus.WRONG_USAGE
    err = capsys.readouterr().err
    assert without in err
    assert err.endswith(":\nmember remove ss-1 --yes\n")
    assert run(cluster, "member remove ss-1", ask=lambda _: "") is ExitStatus.FAILED
    assert not removals.called
    assert run(cluster, "member remove ss-1", ask=lambda _: "yes") is ExitStatus.DONE
    assert f"{left} left, which tolerate" in capsys.readouterr().out
    assert run(cluster, "member remove ss-1 --yes") is ExitStatus.DONE
    assert removals.call_args_list == [mock.call("ss-1")] * 2


def test_a_member_to_remove_is_named_in_full(idle: Client, removals: mock.Mock) -> None:
    """A prefix could match another member after the first one was removed."""
    run(idle, "member remove ss")
    removals.assert_called_once_with("ss")


@pytest.mark.parametrize(
    ("failure", "status", "outcome"),
    [
        (NotDone("unsafe"), ExitStatus.FAILED, "not done"),
        (OutcomeUnknown("sent", "7"), ExitStatus.UNKNOWN, "unknown"),
    ],
)
def test_a_removal_that_fails(
    idle: Client, capsys: Captured, failure: Exception, status: ExitStatus, outcome: str
) -> None:
    """JSON has the same fields as after a success."""
    with failing(failure, "remove_member"):
        assert run(idle, "member remove ss-2 --yes", as_json=True) is status
    fields = json.loads(capsys.readouterr().out)
    assert (fields["operation"], fields["name"]) == ("member remove", "ss-2")
    assert fields["outcome"] == outcome


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("members", ("members",)),
        ("mem", ("members",)),
        ("m", ("members",)),
        ("member remove x", ("member", "remove")),
        ("mem r x", ("member", "remove")),
        ("m a x", ("member", "add")),
    ],
)
def test_member_and_members_can_both_be_shortened(line: str, words: tuple[str, ...]) -> None:
    """The rest of the line decides which one is meant."""
    call = parse(command_tree(with_start=False), line)
    assert isinstance(call, CommandCall)
    assert call.command.words == words


@pytest.mark.parametrize("action", ["add", "remove"])
@pytest.mark.parametrize("options", [[], ["--timeout", "5"], ["--timeout", "60"]])
@pytest.mark.parametrize("is_single", [True, False])
def test_no_timeout_ends_before_the_leader_refuses(
    client: Client,
    monkeypatch: pytest.MonkeyPatch,
    action: str,
    options: list[str],
    is_single: bool,
) -> None:
    line = f"member {action} ss-7"
    change = mock.Mock()
    monkeypatch.setattr(client, f"{action}_member", change)
    monkeypatch.setattr(session, "Client", lambda *_, **__: client)
    monkeypatch.setattr(session, "ending_by_signals", nullcontext)
    monkeypatch.setattr(launcher, "run_guarded", lambda main, _: main())
    monkeypatch.setattr(launcher, "import_lazily", lambda: None)
    words = ["--servers", "127.0.0.1:1", *options, *(line.split() if is_single else ["-c", line])]
    with pytest.raises(SystemExit):
        launcher.launch(separate(words), "raftudp-shell")
    assert change.call_args.kwargs == ({"timeout": 60} if "60" in options else {})


@pytest.mark.usefixtures("removals")
def test_a_removal_names_the_remaining_members_that_have_failed(capsys: Captured) -> None:
    cluster = three_replicas(membership=of(4), stopped={"ss-1", "ss-2"})

    assert run(cluster, "member remove ss-2") is ExitStatus.DONE

    assert "which tolerate 1 failure. ss-1 " in capsys.readouterr().out
