"""The benchmark of the operator and a gateway with hundreds of shard pods."""
