"""Follows objects of the API server. To list 10,000 of them again and again would disturb the measurements."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable

from cluster.provisioner import API_ERRORS, Api

WATCH_SECONDS = 30
RETRY_SECONDS = 1

#: Takes the name and the object, which is None after its deletion. It may get the same version twice.
Handler = Callable[[str, "dict | None"], None]


class Watches:
    """One thread for each collection."""

    def __init__(self, api: Api):
        self._api = api
        self._stopped = threading.Event()
        self._threads: list[threading.Thread] = []

    def follow(self, path: str, handle: Handler) -> None:
        thread = threading.Thread(target=self._run, args=(path, handle), name=path, daemon=True)
        thread.start()
        self._threads.append(thread)

    def check(self) -> None:
        for thread in self._threads:
            if not thread.is_alive():
                raise RuntimeError(f"the watch of {thread.name} has failed")

    def stop(self) -> None:
        self._stopped.set()

    def _run(self, path: str, handle: Handler) -> None:
        names: set[str] = set()

        def deliver(name: str, item: dict | None) -> None:
            handle(name, item)
            if item:
                names.add(name)
            else:
                names.discard(name)

        while not self._stopped.is_set():
            try:
                listed = self._api.call("GET", path)
                items = {item["metadata"]["name"]: item for item in listed["items"]}
                for name in names | items.keys():
                    deliver(name, items.get(name))
                version = listed["metadata"]["resourceVersion"]
                while version:
                    version = self._watch(path, version, deliver)
            except (*API_ERRORS, json.JSONDecodeError) as error:
                if not self._stopped.wait(RETRY_SECONDS):
                    print(f"listing {path} again: {error}", flush=True)

    def _watch(self, path: str, version: str, deliver: Handler) -> str | None:
        """Returns the version to continue from, or None if the watch cannot continue."""
        query = f"watch=true&allowWatchBookmarks=true&timeoutSeconds={WATCH_SECONDS}&resourceVersion={version}"
        with self._api.open("GET", f"{path}?{query}") as events:
            for event in map(json.loads, events):
                if event["type"] == "ERROR" or self._stopped.is_set():
                    return None
                metadata = event["object"]["metadata"]
                version = metadata["resourceVersion"]
                if event["type"] != "BOOKMARK":
                    deliver(metadata["name"], None if event["type"] == "DELETED" else event["object"])
        return version
