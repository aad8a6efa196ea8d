"""Finds the entries that a page has described before, so that it can refer to them."""

from collections import defaultdict
from collections.abc import Hashable, Mapping

#: Fewer entries are repeated, because a reference would save the reader nothing.
GROUP_MIN = 3


class Repeats:
    """Remembers where each entry of a page first appears."""

    def __init__(self) -> None:
        self._places: dict[Hashable, str] = {}

    def split(self, place: str, entries: Mapping[str, Hashable]) -> tuple[list[str], dict[str, list[str]]]:
        """The names of the `entries` to describe at `place`, and the other names by the place that has equal entries."""
        groups = defaultdict(list)
        for name, entry in entries.items():
            groups[self._places.setdefault(entry, place)].append(name)
        earlier = {first: names for first, names in groups.items() if first != place and len(names) >= GROUP_MIN}
        return [name for name, entry in entries.items() if self._places[entry] not in earlier], earlier
