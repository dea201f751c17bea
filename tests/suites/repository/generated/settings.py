"""The table of a replica's settings, from their declarations."""

import re

from raftudp.server.runtime.configuration import SETTINGS
from raftudp.server.runtime.setting import Setting
from tests.suites.repository.generated import ROOT, table

PAGE = ROOT / "raftudp/docs/reference/settings.md"


def row(setting: Setting) -> tuple[str, ...]:
    usage = f"{setting.option} {setting.metavar}" if setting.metavar else setting.option
    meaning = re.sub(r"(?<= )--[\w-]+", r"`\g<0>`", setting.help)
    return f"`{usage}`", setting.default or "", meaning


def parts() -> dict[str, str]:
    rows = [row(setting) for setting in SETTINGS.values()]
    return {"settings": table(("option", "default", "meaning"), rows)}
