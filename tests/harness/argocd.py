"""Runs the health checks for Argo CD in Lua 5.1, the version that it embeds."""

import subprocess
from pathlib import Path

import yaml

CHECKS = Path(__file__).resolve().parents[2] / "examples/argocd/argocd-cm.yaml"


def health(resource: dict) -> str:
    """`Healthy`, `Progressing` or `Degraded`. As in Argo CD, the check has no library for strings."""
    script = yaml.safe_load(CHECKS.read_text())["data"][f"resource.customizations.health.anabranch.dev_{resource['kind']}"]
    program = f"""
        getmetatable("").__index = nil
        local check = assert(loadstring({_literal(script)}))
        local result = setfenv(check, {{ipairs = ipairs, obj = {_literal(resource)}}})()
        assert(type(result.message) == "string")
        io.write(result.status)
    """
    return subprocess.run(["lua5.1", "-"], input=program, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


def _literal(value: object) -> str:
    match value:
        case dict():
            return "{" + ",".join(f"[{_literal(key)}]={_literal(item)}" for key, item in value.items()) + "}"
        case list():
            return "{" + ",".join(map(_literal, value)) + "}"
        case str():
            return '"' + "".join(f"\\{byte:03}" for byte in value.encode()) + '"'
        case None:
            return "nil"
    return str(value).lower()
