"""Failing file systems: a preloaded library that makes system calls fail on demand, and a small
file system in memory.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

SOURCE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/types.h>
#include <unistd.h>

/* A call fails while a file of its name is in the folder that FAILING_CALLS names. */
static int fails(const char *call, int number) {
    const char *folder = getenv("FAILING_CALLS");
    char path[4096];
    size_t length = 0;
    if (!folder)
        return 0;
    for (const char *from = folder; *from && length < 4000; from++)
        path[length++] = *from;
    path[length++] = '/';
    while (*call)
        path[length++] = *call++;
    path[length] = 0;
    if (access(path, F_OK) != 0)
        return 0;
    errno = number;
    return 1;
}

int fdatasync(int descriptor) {
    static int (*real)(int);
    char hung[32];
    snprintf(hung, sizeof hung, "hung-%d", (int)getpid());
    while (fails(hung, 0))
        usleep(10000);
    if (fails("fdatasync", EIO))
        return -1;
    if (fails("slow", 0))
        usleep(800000);
    if (!real)
        real = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    return real(descriptor);
}

ssize_t pwrite64(int descriptor, const void *data, size_t length, off64_t offset) {
    static ssize_t (*real)(int, const void *, size_t, off64_t);
    if (fails("pwrite", ENOSPC))
        return -1;
    if (!real)
        real = (ssize_t(*)(int, const void *, size_t, off64_t))dlsym(RTLD_NEXT, "pwrite64");
    return real(descriptor, data, length, offset);
}

ssize_t pwrite(int descriptor, const void *data, size_t length, off_t offset) {
    return pwrite64(descriptor, data, length, offset);
}
"""


def why_no_library() -> str | None:
    """What this machine lacks for a preloaded library, or None."""
    return None if shutil.which("gcc") else "gcc, for the preloaded library, is not installed"


class FailingCalls:
    """Makes `fdatasync` or `pwrite` fail in processes that were started with its environment. With
    `slow`, each `fdatasync` takes 0.8 s longer.
    """

    def __init__(self, directory: Path) -> None:
        source = directory / "failing.c"
        library = directory / "failing.so"
        source.write_text(SOURCE)
        subprocess.run(
            ["gcc", "-shared", "-fPIC", "-O1", "-o", str(library), str(source), "-ldl"], check=True
        )
        self._folder = directory / "failing-calls"
        self._folder.mkdir()
        self.environment = {"LD_PRELOAD": str(library), "FAILING_CALLS": str(self._folder)}

    def fail(self, call: str) -> None:
        """Let this call fail from now on."""
        (self._folder / call).touch()

    def hang(self, process_id: int) -> None:
        """Let each `fdatasync` of this process wait until `mend` is called."""
        self.fail(f"hung-{process_id}")

    def end_hang(self, process_id: int) -> None:
        """Let the syncs of this process continue, while those of others still hang."""
        (self._folder / f"hung-{process_id}").unlink()

    def mend(self) -> None:
        """Let all calls work again."""
        for path in self._folder.iterdir():
            path.unlink()


def why_no_small_file_system() -> str | None:
    """What this machine lacks for a small file system, or None."""
    if os.geteuid() != 0:
        return "only root can mount file systems"
    if shutil.which("mount") is None or shutil.which("umount") is None:
        return "mount and umount not found"
    return None


@contextmanager
def small_file_system(path: Path, size_mib: int) -> Iterator[None]:
    """Mount a file system of this size while the context is open."""
    path.mkdir()
    remount(path, size_mib, "mount", "-t", "tmpfs", "tmpfs", str(path))
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", str(path)], check=True)


def remount(path: Path, size_mib: int, *words: str) -> None:
    """Change its size."""
    command = words or ("mount", "-o", "remount", str(path))
    subprocess.run([*command, "-o", f"size={size_mib}m"], check=True)
