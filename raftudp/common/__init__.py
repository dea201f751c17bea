"""Small helpers that several folders use: clock, sizes, durations, users' text, program start."""
