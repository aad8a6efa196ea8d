"""Runs the applications in /examples with their services and public data: `make example NAME=sentiment`."""
