use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::catalog::{Account, CreateStream};
use anabranch_domain::quota::Limits;
use anabranch_domain::tiering::{Rewind, ShardEnd};
use anabranch_domain::{StreamUid, Timestamp};
use serde_json::json;

use super::*;
use crate::golden_file::golden;
use crate::owners::Owner;
use crate::{Claim, RecoveryKey, Secrets};

const SHARD: ShardUid = ShardUid::from_bits(7);
const TIME: Timestamp = Timestamp::from_secs(1_700_000_000);

/// The compressed bytes may change with the library. The JSON must not.
fn stable<T: Serialize + DeserializeOwned>(file: &str, name: &str, value: &T) -> T {
    let bytes = golden(file, &encode(name, value));
    assert_eq!(decode::<Value>(name, &bytes).unwrap(), json!(value));
    decode(name, &bytes).unwrap()
}

#[test]
fn owners_points_and_deletions_have_their_golden_bytes() {
    let owner = Owner {
        name: "host:/data".to_owned(),
        claimed_at: TIME,
    };
    assert_eq!(
        stable("owner", "owners/0000000001-00000000000000ff", &owner),
        owner
    );
    let deletions = Deletions {
        unused: std::collections::BTreeSet::new(),
        shards: vec![SHARD],
    };
    assert_eq!(stable("deletions", "deletions/x", &deletions), deletions);
    let end = ShardEnd {
        start_index: 2,
        end_index: 9,
        next_ordinal: 70,
        last_arrival: TIME,
        ..ShardEnd::default()
    };
    let point = Point {
        name: PointName {
            claim: Claim::first(255),
            round: 3,
            time: TIME,
        },
        catalog: "catalogs/x".to_owned(),
        shards: BTreeMap::from([(SHARD, end)]),
        behind: BTreeSet::from([SHARD]),
        complete_at: Some(Timestamp::from_secs(5)),
        earliest: None,
    };
    let name = point_name(point.name);
    assert_eq!(
        name,
        "points/0000000001-00000000000000ff/000000000003-001700000000000"
    );
    assert_eq!(stable("point", &name, &point), point);
    let mut point = point;
    let span = point.shards.get_mut(&SHARD).unwrap();
    span.last_checksum = Some(11);
    span.rewind = Some(Rewind {
        round: 2,
        start_index: 1,
    });
    assert_eq!(stable("rewound_point", &name, &point), point);
}

#[test]
fn a_catalog_and_its_secrets_have_their_golden_bytes() {
    let account = Account::new(
        "123456789012".parse().unwrap(),
        "us-east-1".parse().unwrap(),
    );
    let create = CreateStream {
        max_record_size_kib: Some(1024),
        ..CreateStream::new(
            "orders".parse().unwrap(),
            StreamUid::from_bits(1),
            vec![SHARD],
        )
    };
    let empty = Snapshot::new(account, Limits::aws());
    let (catalog, _) = empty.apply(&create.into(), TIME).unwrap();
    let key: RecoveryKey = format!("{}=", "A".repeat(43)).parse().unwrap();
    let secrets = Secrets {
        key_file: Some("keys".to_owned()),
        credentials: Some("users".to_owned()),
        of_pipes: BTreeMap::from([("hook".into(), BTreeMap::from([("url".into(), "u".into())]))]),
        of_cluster: vec![json!({ "kind": "Secret" })],
        manifests: Vec::new(),
    };
    let object = CatalogObject {
        catalog: StoredCatalog::of(&catalog),
        manifests: vec![json!({ "kind": "Pipe" })],
        key_fingerprints: vec!["ab".to_owned()],
        secrets: Some(key.encrypt(&secrets)),
        secrets_until: None,
        withheld_pipes: Vec::new(),
        missing_key: None,
        missing_key_use: None,
        removed_keys: BTreeSet::new(),
        window_millis: None,
        interval_millis: None,
    };
    let bytes = golden("catalog", &encode("catalogs/x", &object));
    let stored: CatalogObject = decode("catalogs/x", &bytes).unwrap();
    let read = StoredCatalog::of(&stored.snapshot("catalogs/x").unwrap());
    assert_eq!(json!(read), json!(object.catalog));
    assert_eq!(
        (stored.manifests, stored.key_fingerprints),
        (object.manifests, object.key_fingerprints)
    );
    assert_eq!(key.decrypt(&stored.secrets.unwrap()).unwrap(), secrets);

    let secrets = Secrets {
        manifests: vec![json!({ "kind": "Pipe" })],
        ..Secrets::default()
    };
    let object = CatalogObject {
        catalog: StoredCatalog::of(&empty),
        manifests: Vec::new(),
        key_fingerprints: Vec::new(),
        secrets: Some(key.encrypt(&secrets)),
        secrets_until: None,
        withheld_pipes: vec!["hook".to_owned()],
        missing_key: None,
        missing_key_use: None,
        removed_keys: BTreeSet::new(),
        window_millis: None,
        interval_millis: None,
    };
    let bytes = golden("catalog_with_withheld_pipe", &encode("catalogs/x", &object));
    let stored: CatalogObject = decode("catalogs/x", &bytes).unwrap();
    assert_eq!(stored.withheld_pipes, ["hook"]);
    assert_eq!(key.decrypt(&stored.secrets.unwrap()).unwrap(), secrets);
}

#[test]
fn another_version_another_name_and_any_changed_byte_are_errors() {
    let bytes = encode("one", &json!({ "a": 1 })).to_vec();
    assert!(decode::<Value>("other", &bytes).unwrap_err().is_loss());
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 3;
        let error = decode::<Value>("one", &changed).unwrap_err();
        let is_version = matches!(error, BackupError::UnknownVersion { found: 2, .. });
        assert_eq!((is_version, error.is_loss()), (at == 4, at != 4), "{at}");
    }
    assert_eq!(
        round_of(&round_name(TAILS, 2, 30, "pool-1")),
        Some(RoundId {
            generation: 2,
            round: 30
        })
    );
}
