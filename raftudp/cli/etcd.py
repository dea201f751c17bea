"""`raftudp etcd`: run an etcd gateway."""

import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from raftudp.cli.serving_command import FILE, gateway_options, gateway_settings, run_gateway
from raftudp.common.program import examples, option
from raftudp.common.start import loading
from raftudp.common.user_text import split_list
from raftudp.errors import ConfigurationError
from raftudp.gateways.etcd.etcd_settings import PORT, parse_etcd_settings
from raftudp.gateways.etcd.etcd_variables import dropped_restrictions
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.limits import ETCD_OPERATIONS_MAXIMUM, TRANSACTION_KEYS_MAXIMUM
from raftudp.system.network.addresses import parse_host_port
from raftudp_shell.program.options import WrongSettings


@click.command(
    epilog=examples("raftudp etcd --servers 10.0.0.1:6000 --key-file key --token-file token"),
)
@gateway_options(PORT)
@option(
    "--anonymous-token",
    metavar="NAME",
    help="Callers without credentials get the rights of the user or token with this name."
    "  [default: they are refused]",
)
@option(
    "--tls-client-ca-file",
    type=FILE,
    help="Accept client certificates of these authorities (PEM). The common name of such a"
    " certificate is the name of a user or token.",
)
@option(
    "--client-cert-auth",
    is_flag=True,
    help="Require a certificate of these authorities. One that names no user or token has the"
    " rights of --anonymous-token, or else none. This needs --users-file or --anonymous-token."
    " Probes and metrics need no certificate.",
)
@option(
    "--client-crl-file",
    type=FILE,
    help="Refuse the client certificates in this revocation list (PEM or DER).",
)
@option(
    "--client-cert-allowed-hostname",
    default="",
    metavar="HOST,...",
    help="With --client-cert-auth: refuse certificates that have none of these names or IP"
    " addresses as a subject alternative name.",
)
@option(
    "--advertise-urls",
    default="",
    metavar="URL,...",
    help="The addresses of all these gateways, for clients that ask for the members."
    "  [default: the gateways find each other; behind a proxy, the address that the client has"
    " used]",
)
@option(
    "--answer-bytes-maximum",
    metavar="SIZE",
    help="The memory for large answers, such as 400MiB. Further ones wait, and a larger one is"
    " refused.  [default: half of the memory that is left after 160 MiB, up to 2 GiB]",
)
@option(
    "--max-txn-ops",
    type=click.IntRange(1),
    default=ETCD_OPERATIONS_MAXIMUM,
    metavar="N",
    help="The most comparisons of a transaction, and the most operations in each branch, as in"
    f" etcd. Together they can't exceed {TRANSACTION_KEYS_MAXIMUM - 1:,}.",
)
def etcd(
    *,
    anonymous_token: str | None,
    tls_client_ca_file: Path | None,
    client_cert_auth: bool,
    client_crl_file: Path | None,
    client_cert_allowed_hostname: str,
    advertise_urls: str,
    answer_bytes_maximum: str | None,
    max_txn_ops: int,
    **options: Any,
) -> None:
    """Serve etcd's v3 API as gRPC and JSON, until SIGTERM or Ctrl-C stops it.

    The gateway keeps no data, and any number of them can run. The name of a token and the token are
    etcd's user and password: `administrator` with the token in --token-file, or one from `raftudp
    access add`. The gateway reads its files again when they change.
    """
    if tls_client_ca_file is not None and options["tls_certificate_file"] is None:
        raise WrongSettings("--tls-client-ca-file needs --tls-certificate-file and --tls-key-file")
    if client_cert_auth and tls_client_ca_file is None:
        raise WrongSettings(
            "--client-cert-auth needs --tls-client-ca-file, with the authorities of the clients"
        )
    if client_crl_file is not None and tls_client_ca_file is None:
        raise WrongSettings(
            "--client-crl-file needs --tls-client-ca-file, with the authorities of the clients"
        )
    if client_cert_allowed_hostname and not client_cert_auth:
        raise WrongSettings("--client-cert-allowed-hostname needs --client-cert-auth")

    given = click.get_current_context().params
    variables = {f"RAFTUDP_{name.upper()}": value for name, value in given.items()}
    try:
        own = parse_etcd_settings(anonymous_token, advertise_urls, answer_bytes_maximum)
        own = replace(
            own,
            listen=parse_host_port(options["listen"]),
            client_cert_auth=client_cert_auth,
            operations_maximum=max_txn_ops,
        )
        own.require_rights_of_certificates(has_users_file=options["users_file"] is not None)

        settings = gateway_settings(options)
        with loading():
            api = etcd_api(own)

        settings = replace(
            settings,
            tls_client_ca_file=tls_client_ca_file,
            has_http2=True,
            client_crl_file=client_crl_file,
            client_hostnames=tuple(split_list(client_cert_allowed_hostname)),
            warnings=tuple(dropped_restrictions(os.environ, variables)),
        )
        run_gateway(settings, api, options)
    except ConfigurationError as error:
        raise WrongSettings(str(error)) from error
