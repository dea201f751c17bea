"""The fault `restores`: its files, commands, clients and checks."""
