"""The fault `restores`: its files, commands, clients, model and checks."""
