"""Profiles the gateway and the shard pods under load."""
