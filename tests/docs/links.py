#!/usr/bin/env python3
"""Check every Markdown file of the repository for dead links: `links.py ROOT`.

A link must lead to a file that exists and to an anchor that its page has. A path in `code` that begins with a top-level folder
must exist too. The pages in `docs` are also a book: each must be listed in `SUMMARY.md`, and none may link to a file
outside of the book, because the built book does not contain it.
"""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from urllib.parse import unquote

BOOK = Path("docs")
SUMMARY = BOOK / "SUMMARY.md"
GENERATED = {"target", "node_modules"}

FENCE = re.compile(r"^(```|~~~).*?^\1[^\n]*$", re.MULTILINE | re.DOTALL)
CODE = re.compile(r"`([^`\n]+)`")
HEADING = re.compile(r"^#{1,6}\s+(.+?)\s*#*$", re.MULTILINE)
LINK = re.compile(r"\]\(\s*<?([^)\s>]+)>?(?:\s+\"[^\"]*\")?\s*\)|<(?:a|img|source)\b[^>]*?\b(?:href|src|srcset)=\"([^\"]+)\"")
ANCHOR = re.compile(r"<[a-z0-9]+\b[^>]*?\b(?:id|name)=\"([^\"]+)\"")
REPOSITORY_PATH = re.compile(r"^(?:charts|crds|dataplane|docs|operator|tests|tools)/[\w./-]*$")


def main(root: Path) -> int:
    errors = check(root)
    for error in errors:
        print(f"docs: {error}", file=sys.stderr)
    if not errors:
        print("docs: every link leads somewhere")
    return 1 if errors else 0


def check(root: Path) -> list[str]:
    """One sentence for each dead link, in the order of the files."""
    pages = {page: (root / page).read_text() for page in markdown_files(root)}
    errors = []
    for page, text in pages.items():
        errors += [f"{page}: {problem}" for problem in problems(root, page, text)]
    return errors + unlisted(pages)


def markdown_files(root: Path) -> list[Path]:
    found = []
    for folder, folders, files in os.walk(root):
        folders[:] = [name for name in folders if name not in GENERATED and not name.startswith(".")]
        found += [(Path(folder) / name).relative_to(root) for name in files if name.endswith(".md")]
    return sorted(found)


def problems(root: Path, page: Path, text: str) -> list[str]:
    prose = FENCE.sub("", text)
    found = []
    for path in CODE.findall(prose):
        if REPOSITORY_PATH.match(path) and not (root / path).exists():
            found.append(f"`{path}` does not exist")
    for link in links(prose):
        if re.match(r"[a-z][a-z0-9+.-]*:", link):
            continue
        name, _, anchor = unquote(link).partition("#")
        target = Path(os.path.normpath(page.parent / name)) if name else page
        if not (root / target).exists():
            found.append(f"the link {link} leads to no file")
        elif BOOK in page.parents and BOOK not in target.parents:
            found.append(f"the link {link} leaves the book: write the path as `code`")
        elif BOOK in page.parents and target.name == "README.md":
            found.append(f"the link {link} is dead in the built book: name the page index.md")
        elif anchor and anchor not in anchors((root / target).read_text()):
            found.append(f"the link {link} names an anchor that {target} does not have")
    return found


def links(prose: str) -> list[str]:
    return [markdown or html for markdown, html in LINK.findall(CODE.sub("", prose))]


def anchors(text: str) -> set[str]:
    """The ids that a page gives to its headings, as mdBook and the usual Git hosts do, and those that it sets itself."""
    prose = FENCE.sub("", text)
    found: set[str] = set(ANCHOR.findall(prose))
    for heading in HEADING.findall(prose):
        slug = anchor = slug_of(heading)
        count = 0
        while anchor in found:
            count += 1
            anchor = f"{slug}-{count}"
        found.add(anchor)
    return found


def slug_of(heading: str) -> str:
    text = re.sub(r"<[^>]+>", "", heading)
    text = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", text)
    kept = (character for character in text.lower().strip() if character.isalnum() or character in " -_")
    return "".join(kept).replace(" ", "-")


def unlisted(pages: dict[Path, str]) -> list[str]:
    if SUMMARY not in pages:
        return []
    listed = {Path(os.path.normpath(BOOK / link)) for link in links(pages[SUMMARY])}
    in_book = [page for page in pages if BOOK in page.parents and page != SUMMARY]
    return [f"{page}: not listed in {SUMMARY}" for page in in_book if page not in listed]


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
