//! The messages of `proto/raft.proto`, generated. Field numbers are never reused.

#![allow(
    unreachable_pub,
    clippy::pedantic,
    reason = "generated: the comments are in the description"
)]

tonic::include_proto!("anabranch.raft.v1");
