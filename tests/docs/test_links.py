"""The link check finds each kind of dead link and accepts the links that are alive."""

from pathlib import Path

import pytest

from docs.links import check

SUMMARY = "- [Store](store.md)\n- [Raft](raft.md)\n"


def errors(root: Path, page: str, **others: str) -> list[str]:
    book = root / "docs"
    book.mkdir(parents=True, exist_ok=True)
    (root / "README.md").write_text(others.get("readme", ""))
    (book / "SUMMARY.md").write_text(others.get("summary", SUMMARY))
    (book / "store.md").write_text(page)
    (book / "raft.md").write_text("# Raft\n\n## Who leads?\n\n## `seal` and close\n\n## Who leads?\n")
    return check(root)


@pytest.mark.parametrize(
    "link",
    [
        "[a](raft.md)",
        "[a](raft.md#who-leads)",
        "[a](raft.md#who-leads-1)",
        "[a](raft.md#seal-and-close)",
        "[a](#store)",
        "[a](https://example.com/missing.md)",
        "`[a](missing.md)`",
        "```\n[a](missing.md)\n```",
        "`docs/raft.md`",
        "`docs/{any}.md`",
    ],
)
def test_accepts_a_live_link(tmp_path: Path, link: str) -> None:
    assert errors(tmp_path, f"# Store\n\n{link}\n") == []


@pytest.mark.parametrize(
    ("link", "problem"),
    [
        ("[a](missing.md)", "leads to no file"),
        ("![a](images/missing.svg)", "leads to no file"),
        ('<img src="missing.svg">', "leads to no file"),
        ("[a](raft.md#missing)", "names an anchor"),
        ("[a](#missing)", "names an anchor"),
        ("[a](../README.md)", "leaves the book"),
        ("`tests/missing.py`", "does not exist"),
    ],
)
def test_refuses_a_dead_link(tmp_path: Path, link: str, problem: str) -> None:
    found = errors(tmp_path, f"# Store\n\n{link}\n")
    assert len(found) == 1
    assert found[0].startswith("docs/store.md: ") and problem in found[0]


def test_refuses_a_page_that_the_summary_does_not_list(tmp_path: Path) -> None:
    found = errors(tmp_path, "# Store\n", summary="- [Store](store.md)\n")
    assert found == ["docs/raft.md: not listed in docs/SUMMARY.md"]


def test_checks_pages_outside_of_the_book(tmp_path: Path) -> None:
    assert errors(tmp_path, "# Store\n", readme="[a](docs/store.md#store)") == []
    found = errors(tmp_path, "# Store\n", readme="[a](docs/missing.md)")
    assert found == ["README.md: the link docs/missing.md leads to no file"]


def test_refuses_a_readme_in_the_book(tmp_path: Path) -> None:
    (tmp_path / "docs").mkdir(parents=True)
    (tmp_path / "docs" / "README.md").write_text("# Book\n")
    found = errors(tmp_path, "# Store\n", summary=SUMMARY + "- [Book](README.md)\n")
    assert found == ["docs/SUMMARY.md: the link README.md is dead in the built book: name the page index.md"]
