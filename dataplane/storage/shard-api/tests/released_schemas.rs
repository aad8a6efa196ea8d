//! Pods of the previous release understand the gRPC schemas of this one.
//!
//! `released/` has the schemas of that release, without comments. Only what is on the wire is compared: the paths of the calls, and
//! the numbers and types of the fields that they reach. Other names may change.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use protox::Compiler;
use protox::prost_reflect::{
    DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor,
};

/// Each schema, and the folder of its current version.
const SCHEMAS: [(&str, &str); 5] = [
    ("shard.proto", "proto"),
    ("raft.proto", "../raft/proto"),
    ("archive.proto", "proto"),
    ("backup.proto", "proto"),
    ("path.proto", "proto"),
];

/// What the previous release declares, but neither sends to a pod of its own feature level nor expects from one.
const UNUSED: [&str; 12] = [
    "DescribeRequest.gateway",
    "DescribeRequest.only_shard",
    "HighWatermarkRequest.past",
    "HighWatermarkRequest.wait_ms",
    "LocateRequest.horizon_ms",
    "ReadRequest.horizon_ms",
    "ShardService.Activate",
    "ShardService.Append",
    "ShardService.Appends",
    "ShardService.Close",
    "ShardService.Create",
    "UnreadRequest.horizon_ms",
];

fn compile(folder: &Path, schema: &str) -> DescriptorPool {
    let mut compiler = Compiler::new([folder]).expect("a folder");
    compiler.open_file(schema).expect("a valid schema");
    compiler.descriptor_pool()
}

/// Everything in `released` that `current` lacks or encodes differently.
fn breaking_changes(released: &DescriptorPool, current: &DescriptorPool) -> BTreeSet<String> {
    let mut comparison = Comparison::default();
    for service in released.services() {
        let now = current.get_service_by_name(service.full_name());
        for call in service.methods() {
            let same = |now: &MethodDescriptor| {
                now.name() == call.name()
                    && now.is_client_streaming() == call.is_client_streaming()
                    && now.is_server_streaming() == call.is_server_streaming()
            };
            match now.as_ref().and_then(|now| now.methods().find(same)) {
                Some(now) => {
                    comparison.message(&call.input(), &now.input());
                    comparison.message(&call.output(), &now.output());
                }
                None => comparison.broken(call.full_name()),
            }
        }
    }
    comparison.changes
}

#[derive(Default)]
struct Comparison {
    seen: BTreeSet<(String, String)>,
    changes: BTreeSet<String>,
}

impl Comparison {
    fn broken(&mut self, name: &str) {
        self.changes.insert(name.to_owned());
    }

    fn message(&mut self, released: &MessageDescriptor, current: &MessageDescriptor) {
        let names = (
            released.full_name().to_owned(),
            current.full_name().to_owned(),
        );
        if !self.seen.insert(names) {
            return;
        }
        for field in released.fields() {
            let now = current.get_field(field.number());
            let now = now.filter(|now| layout(now, released) == layout(&field, released));
            match (field.kind(), now.map(|now| now.kind())) {
                (Kind::Message(before), Some(Kind::Message(now))) => self.message(&before, &now),
                (Kind::Enum(before), Some(Kind::Enum(now))) => {
                    for value in before.values() {
                        if now.get_value(value.number()).is_none() {
                            self.broken(value.full_name());
                        }
                    }
                }
                (before, Some(now)) if before == now => {}
                _ => self.broken(field.full_name()),
            }
        }
    }
}

/// Whether a field is repeated, whether it can be absent, and which fields of `released` exclude it.
fn layout(field: &FieldDescriptor, released: &MessageDescriptor) -> (bool, bool, BTreeSet<u32>) {
    let oneof = field.containing_oneof();
    let numbers = oneof
        .iter()
        .flat_map(|it| it.fields().map(|it| it.number()));
    let others = numbers.filter(|it| *it != field.number() && released.get_field(*it).is_some());
    (field.is_list(), field.supports_presence(), others.collect())
}

#[test]
fn released_calls_and_fields_remain() {
    let mut changes = BTreeSet::new();
    for file in fs::read_dir("tests/released").expect("the released schemas") {
        let name = file.expect("readable").file_name();
        let known = SCHEMAS.into_iter().find(|(schema, _)| name == *schema);
        let (schema, folder) = known.expect("each released schema is in SCHEMAS");
        changes.extend(breaking_changes(
            &compile(Path::new("tests/released"), schema),
            &compile(Path::new(folder), schema),
        ));
    }
    let unused = UNUSED.map(|name| format!("anabranch.shard.v1.{name}"));
    assert_eq!(changes, BTreeSet::from(unused));
}

#[test]
fn only_changes_on_the_wire_break() {
    let released = Path::new("tests/released");
    let text = fs::read_to_string(released.join("shard.proto")).expect("readable");
    let released = compile(released, "shard.proto");
    for (old, new, expected) in [
        ("DescribeResponse", "Description", None),
        (
            "bytes disk_uid = 1;",
            "bytes disk = 1; uint32 added = 99;",
            None,
        ),
        (
            "repeated Shard shards = 3;",
            "repeated Shard shards = 99;",
            Some("DescribeResponse.shards"),
        ),
        (
            "fixed64 uid_high = 1;",
            "uint64 uid_high = 1;",
            Some("ShardAppend.uid_high"),
        ),
        (
            "repeated Shard shards = 3;",
            "Shard shards = 3;",
            Some("DescribeResponse.shards"),
        ),
        (
            "optional fixed64 leadership = 3;",
            "fixed64 leadership = 3;",
            Some("Appended.leadership"),
        ),
        ("CURRENT = 2;", "", Some("CURRENT")),
        ("rpc Read(", "rpc Get(", Some("ShardService.Read")),
        (
            "(stream FeedRequests)",
            "(FeedRequests)",
            Some("ShardService.Feed"),
        ),
    ] {
        assert!(text.contains(old), "{old}");
        let folder = tempfile::tempdir().expect("a temporary directory");
        fs::write(folder.path().join("shard.proto"), text.replace(old, new)).expect("written");
        let changes = breaking_changes(&released, &compile(folder.path(), "shard.proto"));
        let expected = expected.map(|name| format!("anabranch.shard.v1.{name}"));
        assert_eq!(changes, BTreeSet::from_iter(expected), "{new}");
    }
}
