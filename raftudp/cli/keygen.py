"""`raftudp keygen`: create the key of a cluster."""

import os
import sys
from pathlib import Path

import click

from raftudp.common.program import WRONG_SETTINGS, examples, possible_path
from raftudp.errors import ConfigurationError, KubernetesError
from raftudp.server.runtime.configuration import read_keys
from raftudp.server.runtime.key_files.key_creation import create_key_file, new_key_text
from raftudp.server.runtime.key_files.key_secret import SECRET, fill_secret
from raftudp.system.network.addresses import parse_named_servers


@click.command(
    epilog=examples("raftudp keygen key", "raftudp keygen --application --key-file key app.key"),
)
@click.argument("file", required=False, callback=possible_path)
@click.option(
    "--application",
    is_flag=True,
    help="Derive the application key from the cluster key. It allows no administration.",
)
@click.option(
    "--key-file",
    metavar="FILE",
    envvar="RAFTUDP_KEY_FILE",
    show_envvar=True,
    callback=possible_path,
    help="The cluster key, for --application.",
)
def keygen(file: str | None, application: bool, key_file: str | None) -> None:
    """Create the key that all replicas and clients of a cluster share.

    It is written to FILE, which must not exist yet, or to standard output. In a pod on Kubernetes,
    FILE can be secret:NAMESPACE/NAME; if that Secret has a key already, it is kept. No other key is
    created while one of the pods in RAFTUDP_SERVERS runs with a key that was deleted.
    """
    text = _application_text(file, key_file) if application else new_key_text()
    source = click.get_current_context().get_parameter_source("key_file")
    if not application and source is click.core.ParameterSource.COMMANDLINE:
        raise click.UsageError("--key-file needs --application; for a new key: raftudp keygen FILE")

    if file is None:
        click.echo(text, nl=False)
        return

    try:
        if file.startswith(SECRET):
            servers = os.environ.get("RAFTUDP_SERVERS")
            pods = [name for name, _ in parse_named_servers(servers)] if servers else []
            is_new = fill_secret(file, replicas=pods)
            if is_new:
                click.echo(f"{file} has a new key")
            else:
                click.echo(f"{file} has a key already, which is kept")
        else:
            create_key_file(Path(file), text)
    except OSError as error:
        why = f"no key was written to {file} ({error.strerror})"
        click.echo(f"raftudp keygen: {why}; name a new file in a directory that exists", err=True)
        sys.exit(1)
    except (ConfigurationError, KubernetesError) as error:
        click.echo(f"raftudp keygen: {error}", err=True)
        status = WRONG_SETTINGS if isinstance(error, ConfigurationError) else 1
        sys.exit(status)


def _application_text(file: str | None, key_file: str | None) -> str:
    if key_file is None:
        raise click.UsageError("--application needs the cluster key; name it with --key-file FILE")
    if file is not None and file.startswith(SECRET):
        raise click.UsageError("--application writes no Secret; name a file, or none to print it")
    try:
        return read_keys(Path(key_file)).application_text()
    except ConfigurationError as error:
        raise click.UsageError(str(error)) from None
