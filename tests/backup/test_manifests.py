"""The settings of an applied manifest return with their stream."""

from __future__ import annotations

from api.python.test_manifest_operations import SCALING, Caller, manifest
from backup.sites import STREAM


def test_a_restored_stream_has_its_applied_settings(site):
    site.start()
    stream = manifest("DataStream", STREAM, autoscaling=SCALING, localRetention="2h")
    Caller(site.server, "admin").apply(stream)
    site.back_up()
    site.lose_server()
    site.recover()
    assert Caller(site.server, "admin").get("DataStream")[STREAM]["Manifest"] == stream
