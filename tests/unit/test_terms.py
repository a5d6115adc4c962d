"""Docs, messages and comments use the field's terms, not paraphrases of them."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = (
    "bob",
    "computeha",
    "galera_bootstrap",
    "healthcheck",
    "inventory",
    "sidecars",
    "tunnel",
)
TERMS = {
    r"(?<!VM )folders?": "directory",  # vSphere has VM folders
    r"authorit(y|ies)": "CA",
    r"processors?": "CPU, or architecture",
    r"(shared|floating) address(es)?": "VIP, or floating IP",
    r"HTTP entry": "load balancer",
    r"moves? (\w+ )?alive": "live migration",
    r"(takes?|taken|took) back": "roll back",
    r"shuts? out": "blocklist",
    r"hands off": "fencing is suspended",
    r"parts of the data": "placement groups",
    r"anew": "again",
    r"ill|is well": "degraded, or healthy",
    r"somebody|whoever": "who it is",
    r"wish(es|ed)?": "request, or desired state",
    r"for ever": "forever",
}
# Text in certificates, ACL policies and unit files: a change would rewrite them on every cluster.
STORED = ("bob/provision/certificates.py", "bob/provision/policies.py", "bob/storage/files.py")
PROSE = re.compile(r'""".*?"""|# [^\n]*', re.DOTALL)
PARAPHRASE = re.compile("|".join(rf"(?<![\w./{{-])({each})(?![\w/=-])" for each in TERMS), re.I)


def paraphrases(file, text):
    for found in PARAPHRASE.finditer(text):
        term = next(term for each, term in TERMS.items() if re.fullmatch(each, found[0], re.I))
        yield f"{file.relative_to(ROOT)}: {found[0]!r}: write {term}"


def messages(file):
    """String literals with a space in them, without docstrings."""
    nodes = list(ast.walk(ast.parse(file.read_text())))
    docstrings = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
    texts = [n.value for n in nodes if isinstance(n, ast.Constant) and id(n) not in docstrings]
    return "\n".join(text for text in texts if isinstance(text, str) and " " in text)


def test_a_paraphrase_is_found_but_not_a_path_or_an_option():
    text = "Take back the Folder; --folder, a/folder and will are fine"
    assert list(paraphrases(ROOT / "a.md", text)) == [
        "a.md: 'Take back': write roll back",
        "a.md: 'Folder': write directory",
    ]


def test_docs():
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("[a-z]*/README.md")]
    assert [each for page in pages for each in paraphrases(page, page.read_text())] == []


@pytest.mark.parametrize("package", PACKAGES)
def test_messages(package):
    files = set((ROOT / package).rglob("*.py")) - {ROOT / name for name in STORED}
    assert [each for file in files for each in paraphrases(file, messages(file))] == []


@pytest.mark.parametrize("package", PACKAGES)
def test_docstrings_and_comments(package):
    """Kolla's programs are left out: an edit would rebuild every image."""
    found = []
    for file in set((ROOT / package).rglob("*.py")) - set(ROOT.glob("bob/images/kolla/*")):
        prose = (
            " ".join(PROSE.findall(file.read_text()))
            if str(file.relative_to(ROOT)) not in STORED
            else ""
        )
        found += paraphrases(file, re.sub(r'`.*?`|"\w+"', "", prose))
    assert found == []
