"""Small helpers that several folders use, and the numbers of earlier releases (`compat`)."""
