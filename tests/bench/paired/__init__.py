"""Compares the CPU time of two builds on one cluster."""
