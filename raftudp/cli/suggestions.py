"""Adds the user's connection options to the commands that messages suggest."""

import os
import shlex

import click
from click.core import ParameterSource

from raftudp.diagnosis.commands import kubectl_command
from raftudp.diagnosis.environment import places_of


def for_same_cluster(message: str) -> str:
    """Complete the `raftudp` command in a message's last line, so that it reaches the same cluster.

    The command gets the --servers and --key-file options that the user typed, and `kubectl exec` if
    it must run in a pod. Other messages are returned unchanged.
    """
    text, _, command = message.rpartition("\n")
    if not text or not command.startswith("raftudp ") or " --servers " in command:
        return message

    context = click.get_current_context()
    for name, flag in (("servers", "--servers"), ("key_file", "--key-file")):
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            value = str(context.params[name])
            command += f" {flag} {shlex.quote(value)}"

    places = places_of(os.environ.get("RAFTUDP_MARKER"), context.params["key_file"])
    if places.known_in_pod is not None:
        command = f"{kubectl_command(places.namespace, 'exec', places.pod, '--')} {command}"
    return f"{text}\n{command}"
