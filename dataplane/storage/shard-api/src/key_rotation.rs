//! Applies changes of the key file to a running process.
//!
//! A mounted Secret changes in each pod at another time. So a new key decrypts at once, and encrypts only after a delay
//! in which the other pods get it too. **Invariant:** a key that encrypts is in the file, and decrypts in this process.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anabranch_net::{RELOAD_INTERVAL, Source, WatchedFile};
use anabranch_process::StateCache;
use anabranch_store::entry::{KeyFingerprint, KeyRing, RecordKey};
use serde::{Deserialize, Serialize};
use tokio::join;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::key_file::{KeyFile, KeyFileError, Keys};

/// Cache entry with the keys that encrypt, so that a restart does not skip the delay.
const IN_USE: &str = "keys-in-use.json";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps a [`KeyFile`] up to date.
pub struct KeyRotation {
    keys: Arc<KeyFile>,
    /// `None` for [`KeyFile::none`].
    file: Option<Arc<WatchedFile<KeySource>>>,
    schedule: Schedule,
    cache: StateCache,
}

struct KeySource(PathBuf);

impl Source for KeySource {
    type Value = Keys;
    type Error = KeyFileError;

    fn files(&self) -> Vec<&Path> {
        vec![&self.0]
    }

    fn load(&self) -> Result<Keys, KeyFileError> {
        Keys::read(&self.0)
    }
}

/// The fingerprints of the keys that encrypt.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct InUse {
    default: Option<String>,
    keys: BTreeMap<String, String>,
}

/// Decides when a key may encrypt.
struct Schedule {
    delay: Duration,
    known_since: HashMap<KeyFingerprint, Instant>,
}

impl KeyRotation {
    /// Call it before the first record is encrypted: it continues a delay that a restart has interrupted.
    pub fn new(
        keys: &Arc<KeyFile>,
        delay: Duration,
        cache: StateCache,
    ) -> Result<Self, KeyFileError> {
        let file = keys.path.clone().map(KeySource).map(WatchedFile::open);
        let mut rotation = Self {
            keys: Arc::clone(keys),
            file: file.transpose()?.map(Arc::new),
            schedule: Schedule {
                delay,
                known_since: HashMap::new(),
            },
            cache,
        };
        if rotation.file.is_some() {
            let listed = keys.current.load_full();
            let saved = rotation.cache.load::<InUse>(IN_USE);
            let before = saved.map_or_else(|| Keys::clone(&listed), |it| it.among(&listed));
            let next = rotation.schedule.next(&before, &listed, Instant::now());
            rotation.activate(next);
        }
        Ok(rotation)
    }

    /// Follows the file until the future is dropped. `set_ring` gets all keys after each change.
    pub async fn follow(mut self, set_ring: impl Fn(KeyRing)) {
        let Some(file) = self.file.clone() else {
            return;
        };
        let apply = async {
            let mut seen = self.keys.current.load_full();
            let mut listed = Arc::clone(&seen);
            loop {
                let read = file.current();
                let is_reloaded = !Arc::ptr_eq(&read, &seen);
                seen = read;
                if is_reloaded && seen.all.is_empty() {
                    // An editor truncates the file before it writes.
                    warn!("the key file has no keys; the earlier keys stay in use");
                } else if is_reloaded {
                    if !seen.fingerprints().eq(listed.fingerprints()) {
                        set_ring(seen.ring());
                    }
                    listed = Arc::clone(&seen);
                }
                let before = self.keys.current.load_full();
                let next = self.schedule.next(&before, &listed, Instant::now());
                if is_reloaded || InUse::of(&next) != InUse::of(&before) {
                    self.activate(next);
                }
                sleep(CHECK_INTERVAL).await;
            }
        };
        join!(Arc::clone(&file).follow(RELOAD_INTERVAL), apply);
    }

    fn activate(&self, keys: Keys) {
        let in_use = InUse::of(&keys);
        let known = keys.all.len();
        self.keys.current.store(Arc::new(keys));
        self.cache.save(IN_USE, &in_use);
        info!(default = in_use.default, keys = ?in_use.keys, known, "encryption keys in use");
    }
}

impl Schedule {
    /// The keys of `listed`, with those of `before` in the place of the ones that are too new to encrypt.
    fn next(&mut self, before: &Keys, listed: &Keys, now: Instant) -> Keys {
        let since = |key| (key, self.known_since.get(&key).copied().unwrap_or(now));
        self.known_since = listed.fingerprints().map(since).collect();
        let age = |key: &RecordKey| Some(now - *self.known_since.get(&key.fingerprint())?);
        let choose = |new: &Arc<RecordKey>, old: Option<&Arc<RecordKey>>| {
            let is_early = age(new) < Some(self.delay);
            let still_listed = old.filter(|old| age(old).is_some());
            Arc::clone(still_listed.filter(|_| is_early).unwrap_or(new))
        };
        let default = listed.default.as_ref();
        let by_id = listed
            .by_id
            .iter()
            .map(|(id, key)| (id.clone(), choose(key, before.encryption_key(id))));
        Keys {
            default: default.map(|key| choose(key, before.default.as_ref())),
            by_id: by_id.collect(),
            ..listed.clone()
        }
    }
}

impl InUse {
    fn of(keys: &Keys) -> Self {
        let name = |key: &Arc<RecordKey>| key.fingerprint().to_string();
        let by_id = keys.by_id.iter().map(|(id, key)| (id.clone(), name(key)));
        Self {
            default: keys.default.as_ref().map(name),
            keys: by_id.collect(),
        }
    }

    /// The keys with these fingerprints, as far as `listed` still has them.
    fn among(self, listed: &Keys) -> Keys {
        let find = |name: String| {
            let mut all = listed.all.iter();
            all.find(|key| key.fingerprint().to_string() == name)
                .cloned()
        };
        let by_id = self.keys.into_iter();
        Keys {
            default: self.default.and_then(find),
            by_id: by_id
                .filter_map(|(id, name)| Some((id, find(name)?)))
                .collect(),
            ..listed.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_mins(3);

    fn key(number: u8) -> Arc<RecordKey> {
        Arc::new(RecordKey::new([number; 32]))
    }

    /// The first key is the default, and the others are retired.
    fn file(numbers: &[u8]) -> Keys {
        Keys {
            default: Some(key(numbers[0])),
            all: numbers.iter().copied().map(key).collect(),
            ..Keys::default()
        }
    }

    /// Each step has a minute, the file, and the key that must encrypt.
    fn check(steps: &[(u64, &[u8], u8)]) {
        let mut schedule = Schedule {
            delay: DELAY,
            known_since: HashMap::new(),
        };
        let start = Instant::now();
        let mut keys = file(steps[0].1);
        for &(minute, listed, expected) in steps {
            keys = schedule.next(&keys, &file(listed), start + Duration::from_mins(minute));
            assert_eq!(InUse::of(&keys), InUse::of(&file(&[expected])), "{minute}");
            assert_eq!(keys.all.len(), listed.len());
        }
    }

    #[test]
    fn a_new_key_encrypts_after_the_delay() {
        check(&[
            (0, &[1], 1),
            (9, &[2, 1], 1),
            (11, &[2, 1], 1),
            (12, &[2, 1], 2),
        ]);
    }

    #[test]
    fn the_time_among_the_retired_keys_counts() {
        check(&[(0, &[1], 1), (1, &[1, 2], 1), (4, &[2, 1], 2)]);
    }

    #[test]
    fn a_second_rotation_starts_the_delay_again() {
        check(&[
            (0, &[1], 1),
            (1, &[2, 1], 1),
            (3, &[3, 2, 1], 1),
            (5, &[3, 2, 1], 1),
            (6, &[3, 2, 1], 3),
        ]);
    }

    #[test]
    fn a_key_that_has_left_the_file_does_not_encrypt() {
        check(&[(0, &[1], 1), (1, &[2], 2)]);
    }

    #[test]
    fn a_restart_does_not_skip_the_delay() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("keys.yaml");
        let start = |text: String| {
            std::fs::write(&path, text).expect("written");
            let keys = Arc::new(KeyFile::read(&path).expect("valid"));
            let cache = StateCache::new(Some(directory.path().to_owned()));
            KeyRotation::new(&keys, DELAY, cache).expect("valid");
            let key = keys.encryption_key(&"alias/a".parse().expect("a key id"));
            key.expect("listed").fingerprint()
        };
        let [old, new] = [1, 2].map(|it| base64_simd::STANDARD.encode_to_string([it; 32]));
        assert_eq!(start(format!("default: {old}")), key(1).fingerprint());
        let rotated = format!("keys: {{alias/a: {new}}}\nretired: [{old}]");
        assert_eq!(start(rotated), key(1).fingerprint());
        assert_eq!(start(format!("default: {new}")), key(2).fingerprint());
    }
}
