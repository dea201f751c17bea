"""Rewrites the pages of the modules that are named as arguments, or of all."""

import sys

from tests.suites.repository.generated import names, render

if unknown := set(sys.argv[1:]) - set(names()):
    sys.exit(f"Unknown: {', '.join(sorted(unknown))}. Choose from: {', '.join(names())}.")
for name in sys.argv[1:] or names():
    page, text = render(name)
    page.write_text(text, "utf-8")
