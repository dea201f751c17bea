"""`raftudp etcd` shares code with the gateway, but does not call itself so."""

from __future__ import annotations

import ast
from pathlib import Path

import raftudp


def test_no_message_says_gateway() -> None:
    """Docstrings and released names, which have no spaces, may say it."""
    root = Path(raftudp.__file__).parent
    patterns = ("serving/**/*.py", "etcd/*.py", "cli/etcd.py", "cli/serving_command.py")
    texts = [
        child.value
        for pattern in patterns
        for path in root.glob(pattern)
        for node in ast.walk(ast.parse(path.read_bytes()))
        if not isinstance(node, ast.Expr)
        for child in ast.iter_child_nodes(node)
        if isinstance(child, ast.Constant) and isinstance(child.value, str)
    ]
    assert [text for text in texts if "gateway" in text.lower() and " " in text] == []
