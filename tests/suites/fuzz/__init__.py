"""Fuzz tests: invalid input of any kind must not crash the code that reads it or acts on it."""
