"""What the README quotes from other files."""

from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_the_quick_start_shows_the_stream_of_the_demo() -> None:
    manifest = "tests/demo/clicks.yaml"
    assert f"$ cat {manifest}\n{(ROOT / manifest).read_text()}$ " in (ROOT / "README.md").read_text()
