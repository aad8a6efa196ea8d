//! The messages of `proto/shard.proto`, generated. Field numbers are never reused.

#![allow(
    unreachable_pub,
    clippy::pedantic,
    reason = "generated: the comments are in the description"
)]

tonic::include_proto!("anabranch.shard.v1");
