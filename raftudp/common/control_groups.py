"""Finds the Linux control groups that can limit this process's memory and processor time."""

from collections.abc import Iterator
from pathlib import Path


def control_groups(controller: str, root: Path) -> Iterator[Path]:
    """The folders of this process's control groups and of all groups above them.

    `controller` is `memory` or `cpu`, and `root` is the root of the file system. The folders are
    those of both versions of control groups, and some of them may not exist.
    """
    try:
        groups = (root / "proc/self/cgroup").read_text().splitlines()
    except OSError:
        return

    for group in groups:
        _, controllers, path = group.split(":", 2)
        if not controllers:  # version 2
            folder = root / "sys/fs/cgroup"
        elif controller in controllers.split(","):  # version 1
            folder = root / "sys/fs/cgroup" / controller
        else:
            continue

        # In a container, the path may be that of the host. Its own group is then at the top.
        yield folder
        for name in path.split("/"):
            if name not in ("", ".."):
                folder /= name
                yield folder
