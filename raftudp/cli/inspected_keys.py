"""`raftudp inspect --keys`, and the errors of `inspect`."""

import sys
from collections.abc import Callable, Iterable
from functools import partial
from typing import NoReturn

import click

from raftudp.client.inspection.json_fields import item_fields
from raftudp.common.program import FAILED
from raftudp.core.store.keys.items import Item
from raftudp.errors import BackupError, DamageError, MachineError
from raftudp_shell.printing.reserved_keys import is_hidden


def show_keys(read: Callable[[], Iterable[Item]], *, as_json: bool) -> None:
    """Print the keys and values that `read` returns, except raftudp's hidden keys."""
    from raftudp_shell.printing.command_results import LongResult  # noqa: PLC0415  # it loads the client
    from raftudp_shell.printing.long_results import item_texts, json_lines  # noqa: PLC0415  # the same
    from raftudp_shell.printing.output import Output  # noqa: PLC0415  # the same

    if not as_json:
        click.echo()
    try:
        items = (item for item in read() if not is_hidden(item.key, b""))
        objects = ({"kind": "key", **item_fields(item)} for item in items)
        result = LongResult(partial(item_texts, b"", items), json_lines(objects))
        Output(as_json=as_json).show(result)
    except (BackupError, DamageError, MachineError) as error:
        refuse(f"the keys can't be read: {error}", FAILED)


def refuse(text: str, status: int) -> NoReturn:
    """End the command with this error and exit status."""
    click.echo(f"raftudp inspect: {text}", err=True)
    sys.exit(status)
