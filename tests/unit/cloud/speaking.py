from bob.__main__ import run


def said(capsys, *words: str, code: int = 0, errors: bool = False) -> str:
    """What a command prints, in one line: on stderr if it fails, or with `errors`."""
    capsys.readouterr()
    assert run([*words]) == code
    printed = capsys.readouterr()
    return " ".join((printed.err if code or errors else printed.out).split())
