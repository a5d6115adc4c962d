"""CLI commands, one module per verb.

A module defines a function of the same name, or `register(app)` for a command group. Heavy imports
happen inside the functions.
"""
