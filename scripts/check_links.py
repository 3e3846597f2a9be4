#!/usr/bin/env python3
"""Checks the relative links and anchors of all Markdown files in the repository. External URLs are not fetched."""

import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote, urlsplit

from markdown_it import MarkdownIt
from markdown_it.token import Token

ROOT = Path(__file__).resolve().parent.parent


@cache
def parse(page: Path) -> list[Token]:
    return MarkdownIt().enable("table").parse(page.read_text(encoding="utf-8"))


def anchors(page: Path) -> Iterator[str]:
    """Yields the anchors that GitHub gives the page's headings, and explicit HTML anchors."""
    seen: Counter[str] = Counter()
    tokens = parse(page)
    for index, token in enumerate(tokens):
        if token.type == "heading_open":
            parts = tokens[index + 1].children or []
            title = "".join(part.content for part in parts if part.type in ("text", "code_inline"))
            slug = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            yield f"{slug}-{seen[slug]}" if seen[slug] else slug
            seen[slug] += 1
        elif token.type in ("inline", "html_block"):
            yield from re.findall(r'<a (?:id|name)="([^"]+)"', token.content)


def links(page: Path) -> Iterator[tuple[int, str]]:
    """Yields each link and image target with the first line of its paragraph."""
    for token in parse(page):
        for child in token.children or []:
            if target := child.attrGet("href") or child.attrGet("src"):
                yield (token.map or [0])[0] + 1, str(target)


def check(page: Path, link: str) -> str | None:
    """Returns the reason why a link is broken, if it is."""
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return None
    base = ROOT if url.path.startswith("/") else page.parent
    target = (base / unquote(url.path).lstrip("/")).resolve() if url.path else page
    if not target.is_relative_to(ROOT) or not target.exists():
        return "no such file in the repository"
    if url.fragment and target.suffix == ".md" and unquote(url.fragment) not in anchors(target):
        return "no such heading"
    return None


def main() -> int:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.md"]
    names = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")
    pages = [ROOT / name for name in names if (ROOT / name).is_file()]
    total = broken = 0
    for page in pages:
        for line, link in links(page):
            total += 1
            if reason := check(page, link):
                print(f"{page.relative_to(ROOT)}:{line}: {link}: {reason}")
                broken += 1
    print(f"{total} links in {len(pages)} pages, {broken} broken")
    return 1 if broken or not total else 0


if __name__ == "__main__":
    sys.exit(main())
