"""Set-ups that the manuals of earlier releases described."""
