"""Database backups: the archive format, and the program that creates and verifies them.

The program runs in short-lived containers of its own and has no third-party dependencies.
"""
