"""Fuzzing of the native module, compiled with the sanitizers for addresses and undefined behaviour:

    python -m tests.suites.fuzz.native_module TARGET [SECONDS [SEED]]

It changes valid inputs at random, and compares each result with that of the Python code. A finding
ends the process with a status other than 0. The last input is in the file that is printed first.
"""

from __future__ import annotations

import os
import random
import signal
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Callable
from importlib.util import module_from_spec, spec_from_file_location
from itertools import count
from pathlib import Path

from tests.suites.performance.measuring import resident_bytes

ROOT = Path(__file__).resolve().parents[3]
SANITIZED = "RAFTUDP_SANITIZED_MODULE"
"""The compiled module, in the environment of the process that does the work."""
OPTIONS = ("-O1", "-g", "-fPIC", "-shared", "-fsanitize=address,undefined", "-fno-sanitize-recover")
GROWTH_KIB_MAXIMUM = 200_000
"""More than the sanitizer keeps of freed memory. A leak is greater after a minute."""


def compile_and_run(arguments: list[str]) -> int:
    """Compile the module with gcc, and run this program again with it."""
    with tempfile.TemporaryDirectory() as directory:
        library = Path(directory, "_native.so")
        sources = map(str, sorted(ROOT.glob("raftudp/native/*.c")))
        headers = f"-I{sysconfig.get_path('include')}"
        subprocess.run(["gcc", *OPTIONS, headers, *sources, "-o", str(library)], check=True)
        runtime = subprocess.check_output(["gcc", "-print-file-name=libasan.so"], text=True)
        environment = {
            **os.environ,
            SANITIZED: str(library),
            "LD_PRELOAD": runtime.strip(),
            "PYTHONMALLOC": "malloc",  # so that the sanitizer sees each object
            "ASAN_OPTIONS": "detect_leaks=0:quarantine_size_mb=32",  # Python never frees everything
            "UBSAN_OPTIONS": "print_stacktrace=1",
        }
        command = [sys.executable, "-m", "tests.suites.fuzz.native_module", *arguments]
        return subprocess.run(command, env=environment, cwd=ROOT, check=False).returncode


def load_sanitized() -> None:
    """Let `raftudp.native` find the compiled module."""
    name = "raftudp.native._native"
    specification = spec_from_file_location(name, os.environ[SANITIZED])
    assert specification and specification.loader
    sys.modules[name] = module_from_spec(specification)
    specification.loader.exec_module(sys.modules[name])


def mutate(data: bytes, chance: random.Random) -> bytes:
    """Change, insert, remove or repeat some bytes."""
    changed = bytearray(data)
    for _ in range(chance.choice((0, 1, 1, 1, 2, 3, 8))):
        place = chance.randrange(len(changed) + 1)
        size = chance.choice((1, 1, 1, 2, 8))
        match chance.randrange(5):
            case 0:
                changed[place : place + size] = chance.randbytes(size)
            case 1:
                changed[place:place] = chance.randbytes(size)
            case 2:
                del changed[place : place + size]
            case 3:
                changed[place:place] = changed[place : place + chance.randrange(200)]
            case 4:  # a head of CBOR
                head = chance.choice((0x18, 0x19, 0x1A, 0x1B, 0x58, 0x5B, 0x80, 0x9B, 0xF6, 0x5F))
                changed[place : place + 1] = bytes([head])
    return bytes(changed)


def work(target: str, seconds: float, seed: int) -> None:
    """Run one target for this time."""
    load_sanitized()
    from tests.suites.fuzz.native_targets import TARGETS

    chance = random.Random(seed)
    run: Callable[[random.Random, Callable[[bytes], bytes]], None] = TARGETS[target]()
    last = Path(tempfile.gettempdir(), f"raftudp-native-{target}-{os.getpid()}")
    print(f"{target}: seed {seed}; the last input is in {last}", flush=True)
    with last.open("wb", buffering=0) as file:

        def change(data: bytes) -> bytes:
            changed = mutate(data, chance)
            os.pwrite(file.fileno(), len(changed).to_bytes(4) + changed, 0)
            return changed

        ended: list[int] = []
        signal.signal(signal.SIGALRM, lambda number, _: ended.append(number))
        signal.setitimer(signal.ITIMER_REAL, seconds)
        memory = 0
        for number in count(1):
            run(chance, change)
            if number == 20_000:
                memory = resident_bytes()
            if ended:
                break
    growth = (resident_bytes() - memory) // 1024 if memory else 0
    assert growth < GROWTH_KIB_MAXIMUM, f"{growth} KiB more memory than at the start"
    last.unlink()
    print(f"{target}: {number} inputs, {growth} KiB more memory, no findings")


if __name__ == "__main__":
    if SANITIZED in os.environ:
        words = sys.argv[1:]
        work(words[0], float(words[1]) if len(words) > 1 else 60, int([*words, 1, 1][2]))
    else:
        sys.exit(compile_and_run(sys.argv[1:]))
