//! Payloads of the entries that activate and close a shard. Numbers are big-endian.

use anabranch_domain::ShardId;

use super::{Entry, EntryError, EntryFault, EntryKind};

/// `epoch u64 ‖ child index u32 …`: closes the shard. Its child shards accept records from now on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Close {
    /// Epoch of the catalog change that closed the shard.
    pub epoch: u64,
    pub children: Vec<ShardId>,
}

/// `epoch u64`: the shard accepts records from now on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Activate {
    /// Epoch of the catalog change that activated the shard.
    pub epoch: u64,
}

impl Close {
    pub(super) fn encode(&self) -> Vec<u8> {
        let children = self
            .children
            .iter()
            .flat_map(|child| child.index().to_be_bytes());
        self.epoch
            .to_be_bytes()
            .into_iter()
            .chain(children)
            .collect()
    }

    pub fn decode(entry: &Entry) -> Result<Self, EntryError> {
        let fail = |fault| EntryError::new(entry.key(), fault);
        let payload = payload_of(entry, EntryKind::Close, "close")?;
        let length = || {
            fail(EntryFault::Length {
                found: payload.len(),
                expected: 8 + payload.len() / 4 * 4,
            })
        };
        let (epoch, children) = payload.split_first_chunk::<8>().ok_or_else(length)?;
        let (children, rest) = children.as_chunks::<4>();
        if !rest.is_empty() {
            return Err(length());
        }
        let child = |bytes: &[u8; 4]| {
            let index = u32::from_be_bytes(*bytes);
            ShardId::new(index).map_err(|_| {
                fail(EntryFault::Unknown {
                    field: "child",
                    value: index.into(),
                })
            })
        };
        Ok(Self {
            epoch: u64::from_be_bytes(*epoch),
            children: children.iter().map(child).collect::<Result<_, _>>()?,
        })
    }
}

impl Activate {
    pub(super) fn encode(self) -> [u8; 8] {
        self.epoch.to_be_bytes()
    }

    pub fn decode(entry: &Entry) -> Result<Self, EntryError> {
        let payload = payload_of(entry, EntryKind::Activate, "activation")?;
        let length = EntryFault::Length {
            found: payload.len(),
            expected: 8,
        };
        let epoch = payload
            .try_into()
            .map_err(|_| EntryError::new(entry.key(), length))?;
        Ok(Self {
            epoch: u64::from_be_bytes(epoch),
        })
    }
}

fn payload_of<'a>(
    entry: &'a Entry,
    kind: EntryKind,
    name: &'static str,
) -> Result<&'a [u8], EntryError> {
    if entry.envelope().kind == kind {
        Ok(entry.payload())
    } else {
        Err(EntryError::new(entry.key(), EntryFault::WrongKind(name)))
    }
}
