"""Print the table of calls, rewrite COUNTS.md, or print the calls of one row by function."""

import argparse

from tests.suites.calls.table import PROGRAMS, ROWS, counted_lines, measure, rewrite


def main() -> None:
    parser = argparse.ArgumentParser("python -m tests.suites.calls", description=__doc__)
    parser.add_argument("row", nargs="*", help="its first three cells, such as: Client put 1")
    parser.add_argument("--rewrite", action="store_true", help="write the counts to COUNTS.md")
    parser.add_argument("--memory", action="store_true", help="use replicas without disks")
    parser.add_argument("--libraries", action="store_true", help="for a row: count other code too")
    options = parser.parse_args()
    has_disks = not options.memory
    if options.rewrite:
        rewrite()
    elif not options.row:
        print(*counted_lines(has_disks=has_disks), sep="\n")
    elif rows := [row for row in ROWS if list(map(str, row)) == options.row]:
        (calls,) = measure(rows, has_disks=has_disks, libraries=options.libraries)
        for program, title in PROGRAMS.items():
            counts = calls.get(program, {})
            print(f"## {title}: {sum(counts.values()):.1f}")
            for name, count in sorted(counts.items()):
                print(f"{count:8.2f}  {name.removeprefix('raftudp.')}")
    else:
        parser.error("COUNTS.md has no such row: give three cells, such as: Client put 1")


if __name__ == "__main__":
    main()
