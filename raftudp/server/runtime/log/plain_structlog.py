"""Loads structlog without rich.

If rich is installed, structlog imports it for coloured tracebacks. Replicas print none, and the
import is a large part of their start-up time.
"""

import sys
import threading

# All threads share `sys.modules`, and another one may need rich at this moment.
_is_hidden = "rich" not in sys.modules and threading.active_count() == 1
if _is_hidden:
    sys.modules["rich"] = None  # type: ignore[assignment]  # an import then raises ImportError
try:
    import structlog
finally:
    if _is_hidden:
        del sys.modules["rich"]

__all__ = ["structlog"]
