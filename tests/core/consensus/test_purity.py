"""The core, the store and the replica are pure, and the parts of the core keep to their places."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

pytestmark = pytest.mark.thorough

ROOT = Path(__file__).resolve().parents[3]
CORE = sorted((ROOT / "raftudp/core/consensus").rglob("*.py"))
STORE = sorted((ROOT / "raftudp/core/store").rglob("*.py"))
MACHINES = [ROOT / "raftudp/core/state_machines" / name for name in ("numbers.py", "protocol.py")]
CONGESTION = sorted((ROOT / "raftudp/core/congestion").glob("*.py"))
OLD_DATA = [
    ROOT / "raftudp/common/old_data" / f"{name}.py" for name in ("formats", "levels", "limits")
]
REPLICA = sorted((ROOT / "raftudp/server/replica").rglob("*.py"))
HELPERS = [
    *(ROOT / "raftudp/common" / f"{name}.py" for name in ("histogram", "recent_maximum", "tuples")),
    *(ROOT / "raftudp" / f"{name}.py" for name in ("errors", "feature_level", "limits")),
]
assert CORE and STORE and CONGESTION and REPLICA, "a folder was moved, and would not be checked"
PURE = [*OLD_DATA, *CORE, *CONGESTION, *STORE, *MACHINES, *REPLICA, *HELPERS]

ALLOWED_MODULES = {
    "array",
    "bisect",
    "collections",
    "contextlib",
    "dataclasses",
    "enum",
    "functools",
    "hashlib",
    "heapq",
    "itertools",
    "json",
    "msgspec",
    "operator",
    "struct",
    "traceback",
    "typing",
    "typing_extensions",
    "unicodedata",
    "zlib",
}
"""Modules without an effect outside the process. Add another one here with its reason.

`array` holds the positions in the history. `json` reads the records of logins. `zlib`
has a checksum. `struct` packs the records of keys. `traceback` frees what a failed command has
allocated. `msgspec` has the base class of `Outputs`. Only type checkers import `typing_extensions`.
"""
ALLOWED_PARTS = (
    "raftudp.formats.encoding.",
    "raftudp.formats.wire.",
    "raftudp.system.network.udp.SocketAddress.",  # only a type
)
"""What pure code may import besides `PURE`, if its layer allows it. These tests don't read them."""
FORBIDDEN_CALLS = {
    "print",
    "open",
    "input",
    "exec",
    "eval",
    "__import__",
    "id",
    "hash",
    "breakpoint",
}
"""`id` and `hash` differ from run to run."""
CONCERNS = {
    "election",
    "replication",
    "snapshotting",
    "membership_change",
    "reading",
    "leadership_transfer",
    "levels",
    "first_membership",
    "bursts",
    "discovery",
    "newcomers",
    "skipping",
    "stop_permission",
}
CONTROL_FLOW = {"server", "administration", "refusals"}
"""They alone see the concerns, and `transitions`."""
GUARDED = {
    "role",
    "leadership",
    "candidacy",
    "current_term",
    "voted_for",
    "cluster",
    "instance_ended",
}
SET_ATTRIBUTES = {
    "votes_granted",
    "votes_answered",
    "votes_of_term",
    "joined_members",
    "answered",
}
"""The attributes of `State` that are sets; a test below finds those that are missing here."""
ORDERED_CONSUMERS = {"tuple", "list", "enumerate", "zip", "iter", "map", "filter", "dict", "next"}


def name_of(path: Path) -> str:
    return f"{path.parent.name}/{path.name}"


def nodes(path: Path) -> Iterator[ast.AST]:
    return ast.walk(ast.parse(path.read_text()))


def imported(path: Path) -> Iterator[tuple[str, str]]:
    """Module and name, for each import."""
    for node in nodes(path):
        if isinstance(node, ast.Import):
            yield from ((alias.name, "") for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "imports are absolute"
            yield from ((node.module or "", alias.name) for alias in node.names)


@pytest.mark.parametrize("path", PURE, ids=name_of)
def test_nothing_impure_is_imported(path: Path) -> None:
    """No clock, socket, file, thread, logger or randomness; of `random` the type alone."""
    for module, name in imported(path):
        if module == "random":
            assert name == "Random"
        elif module.split(".")[0] == "raftudp":
            place = ROOT / module.replace(".", "/")
            is_pure = place.with_suffix(".py") in PURE or place / f"{name}.py" in PURE
            assert is_pure or f"{module}.{name}.".startswith(ALLOWED_PARTS), module
        elif name_of(path) == "store/untracked.py":  # it changes no result, only the collector
            assert module == "ctypes"
        else:
            assert module.split(".")[0] in ALLOWED_MODULES, module


@pytest.mark.parametrize("path", PURE, ids=name_of)
def test_nothing_impure_is_called(path: Path) -> None:
    """No output, no input, no addresses of objects; no coroutines, no global state."""
    for node in nodes(path):
        assert not isinstance(node, ast.AsyncFunctionDef | ast.Await | ast.Global)
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
            assert node.func.id not in FORBIDDEN_CALLS, f"line {node.lineno}"
            assert node.func.id != "Random", "a generator is an argument"


def is_set(node: ast.expr, known: set[str]) -> bool:
    """Whether an expression is visibly a set."""
    match node:
        case ast.Set() | ast.SetComp():
            return True
        case ast.Call(func=ast.Name(id="set" | "frozenset")):
            return True
        case ast.Name() | ast.Attribute() if known and ast.unparse(node) in known:
            return True
        case ast.Attribute(attr=attribute):
            return attribute in SET_ATTRIBUTES
        case ast.BinOp(left=left, right=right, op=ast.BitOr() | ast.BitAnd() | ast.Sub()):
            return is_set(left, known) or is_set(right, known)
        case _:
            return False


def names_of_sets(tree: ast.AST) -> set[str]:
    """The variables and attributes that are declared as sets, or get a set."""
    known: set[str] = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Assign) and is_set(node.value, known):
            known.update(map(ast.unparse, node.targets))
        elif isinstance(node, ast.AnnAssign):
            if ast.unparse(node.annotation).startswith(("set[", "frozenset[")):
                known.add(ast.unparse(node.target))
    return known


def unordered_iterations(tree: ast.AST) -> Iterator[int]:
    """Lines where the order of a set could show."""
    known = names_of_sets(tree)
    for node in ast.walk(tree):
        match node:
            case ast.For(iter=iterated) | ast.comprehension(iter=iterated) if is_set(
                iterated, known
            ):
                yield iterated.lineno
            case ast.Call(func=ast.Name(id=consumer), args=arguments) if (
                consumer in ORDERED_CONSUMERS
            ):
                yield from (argument.lineno for argument in arguments if is_set(argument, known))
            case ast.Starred(value=value) if is_set(value, known):
                yield value.lineno
            case ast.Call(func=ast.Attribute(value=value, attr="pop")) if is_set(value, known):
                yield value.lineno


@pytest.mark.parametrize("path", PURE, ids=name_of)
def test_no_set_is_iterated_unsorted(path: Path) -> None:
    """One seed gives one trace under every PYTHONHASHSEED; assertions may look in any order."""
    tree = ast.parse(path.read_text())
    if path.name == "invariants.py":
        return
    assert list(unordered_iterations(tree)) == []


def test_the_sets_of_the_state_are_known_to_this_test() -> None:
    """Else the test above would look past a new one."""
    annotated = {
        node.target.id
        for path in CORE
        if path.name.endswith("state.py")
        for node in nodes(path)
        if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name)
        if ast.unparse(node.annotation).startswith(("set[", "frozenset["))
    }
    assert annotated == SET_ATTRIBUTES


@pytest.mark.parametrize(
    "source",
    [
        "for voter in state.as_candidate.votes_granted: pass",
        "x = [v for v in {1, 2}]",
        "x = tuple(set(y))",
        "y = set(); x = list(y)",
        "self.y: set[str] = z; x = list(self.y)",
        "x = [*state.joined_members]",
        "x = state.joined_members.pop()",
        "for v in state.as_candidate.votes_granted | other: pass",
    ],
)
def test_an_unsorted_iteration_is_found(source: str) -> None:
    """The check itself can fail."""
    assert list(unordered_iterations(ast.parse(source)))


@pytest.mark.parametrize("path", CORE, ids=name_of)
def test_role_term_vote_cluster_and_end_are_assigned_in_transitions_alone(path: Path) -> None:
    """One home for every transition."""
    if path.name == "transitions.py":
        return
    for node in nodes(path):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store | ast.Del):
            assert node.attr not in GUARDED, f"{path.name}:{node.lineno}"
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
            assert node.func.id != "setattr"


@pytest.mark.parametrize("path", CORE, ids=name_of)
def test_concerns_do_not_import_one_another(path: Path) -> None:
    """They return facts; the control flow between them is in a few modules alone."""
    used = {name for _, name in imported(path)} | {m.split(".")[-1] for m, _ in imported(path)}
    if path.stem not in CONTROL_FLOW:
        assert not used & (CONCERNS - {path.stem})
    if path.stem in CONCERNS:
        assert not used & {*CONTROL_FLOW, "transitions", "invariants"}


def test_every_concern_is_a_module_and_every_module_that_only_serves_control_flow_a_concern() -> (
    None
):
    """Else the test above would look past a new one: the contract in `pyproject.toml` has them
    too.
    """
    assert {path.stem for path in CORE} >= CONCERNS | CONTROL_FLOW
    used = {
        name
        for path in CORE
        if path.stem in CONTROL_FLOW
        for module, name in imported(path)
        if module == "raftudp.core.consensus"
    }
    helpers = {"invariants", "rollback_detection", "timeouts", "transitions"}
    assert used - helpers - CONTROL_FLOW == CONCERNS
    contracts = (ROOT / "pyproject.toml").read_text().partition('id = "concerns"')[2]
    listed = contracts.partition("]")[0]
    assert all(f'"raftudp.core.consensus.{concern}"' in listed for concern in CONCERNS)
