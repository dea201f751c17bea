"""`raftudp serve`: run one replica."""

import os
import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import click
from click.core import ParameterSource
from click.decorators import FC
from click.shell_completion import CompletionItem

from raftudp.cli.misspelt_settings import misspelt_settings
from raftudp.common.program import FAILED, WRONG_SETTINGS, examples, option, together
from raftudp.errors import ConfigurationError, StorageError
from raftudp.server.runtime.configuration import SETTINGS, configuration_from
from raftudp.server.runtime.log.final_error import report
from raftudp.server.runtime.replica_process import run_replica
from raftudp.server.runtime.setting import Setting
from raftudp.server.runtime.stopping.parent_death_signal import kill_with_parent


class _Flag(click.Option):
    """A flag whose environment variable stays text."""

    def type_cast_value(self, ctx: click.Context, value: Any) -> str:  # noqa: ARG002  # click's signature
        """The variable's text, or `True` or `False`."""
        return str(value)


def _option(setting: Setting) -> Callable[[FC], FC]:
    """The option of a setting. It passes its value on as text: click would stop at the first wrong
    value, but a replica logs them all.
    """
    if setting.metavar is None:
        return option(setting.option, help=setting.help, cls=_Flag, is_flag=True, default=False)

    def complete(_context: click.Context, _option: object, start: str) -> list[CompletionItem]:
        return [CompletionItem(start, setting.path)] if setting.path else []

    return option(
        setting.option,
        metavar=setting.metavar,
        help=setting.help,
        default=setting.default,
        shell_complete=complete,
    )


@click.command(
    epilog=examples(
        "raftudp serve --name ss-0 --listen 127.0.0.1:6000"
        " --servers ss-0=127.0.0.1:6000,ss-1=127.0.0.1:6001,ss-2=127.0.0.1:6002 --key-file key"
    )
)
@together(*map(_option, SETTINGS.values()))
@click.pass_context
def serve(context: click.Context, /, **options: str | None) -> None:
    """Run one replica, until SIGTERM or Ctrl-C stops it."""
    has_parent = kill_with_parent()
    if not __debug__:
        report(
            ConfigurationError(
                "Python runs with -O, which removes assertions that protect the data. Run it"
                " without -O, and unset PYTHONOPTIMIZE."
            ),
            options,
        )
        sys.exit(WRONG_SETTINGS)

    from_environment = {
        name
        for name in options
        if context.get_parameter_source(name) is ParameterSource.ENVIRONMENT
    }

    try:
        configuration = configuration_from(options, from_environment)
        warnings = (*configuration.warnings, *misspelt_settings(os.environ))
        run_replica(replace(configuration, warnings=warnings), has_parent=has_parent)
    except ConfigurationError as error:
        report(error, options, from_environment)
        sys.exit(WRONG_SETTINGS)
    except StorageError as error:
        report(error, options, from_environment)
        sys.exit(FAILED)
