"""What other tools need from the Dockerfile. No image is built."""

import re

from tests.suites.integration.replicas import ROOT


def test_no_image_disables_its_health_check() -> None:
    """Compose 2 takes `NONE` for a check, so `up --wait` fails when Docker reports no result."""
    assert not re.search(r"(?mi)^HEALTHCHECK\s+NONE", (ROOT / "Dockerfile").read_text())
