"""What a new client sends to real replicas."""

from unittest.mock import patch

import pytest

from raftudp import Client, LocalCluster, NotDone
from raftudp.client.session.request_transport import RequestTransport
from raftudp.formats.wire.admin_messages import ChallengeRequest
from raftudp.formats.wire.client_messages import Write
from raftudp.formats.wire.keys import application_key_text
from tests.suites.integration.replicas import TIMEOUT_S

pytestmark = pytest.mark.local_cluster(replicas=1)


def test_the_first_lock_does_not_ask_for_the_feature_level(local: LocalCluster) -> None:
    """The leader reports it when it opens the session."""
    spy = patch.object(RequestTransport, "send", autospec=True, side_effect=RequestTransport.send)
    with spy as send, local.client(timeout=TIMEOUT_S) as client, client.lock("first"):
        kinds = {type(call.args[2]) for call in send.call_args_list}
    assert Write in kinds
    assert ChallengeRequest not in kinds


def test_an_application_gets_no_status(local: LocalCluster) -> None:
    """The servers' answers would have zeros instead of figures."""
    key = application_key_text(local.key_file.read_text())
    with Client(local.addresses, key=key, timeout=TIMEOUT_S) as client:
        with pytest.raises(NotDone, match="application key does not allow"):
            client.status()
        assert client.put("a", "1", ttl=60).revision
        assert client.lifetime("a")
