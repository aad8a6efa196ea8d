//! A budget of memory of which no holder can take all.
//!
//! A holder gets more only while it has little compared with what is free. So the more holders are greedy, the less each one has,
//! and some memory stays free for the others. The pool can be overdrawn by one reservation.
//!
//! While someone in a group waits and has nothing, the members that have something get no more. Otherwise a member with a thousand
//! waiters would win each race for what becomes free.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::Backoff;
use parking_lot::Mutex;
use tokio::time::sleep;

/// A group may have this many times what is free, and so at most seven eighths of the pool.
const GROUP_FACTOR: usize = 7;
/// A member may have this fraction of what is free.
const MEMBER_DIVISOR: usize = 4;
/// A holder without any memory always gets this much.
const GRANTED_BYTES: usize = 256 << 10;
/// A share has this size if that fits at all. One such read a second keeps up with the read limit of a shard.
const SHARE_BYTES_MIN: usize = 2 << 20;
/// Waiters try again by themselves. Waking a thousand of them at each release would cost the holders that are not waiting.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(250));

/// Who uses memory: a group such as a stream, or one of its members such as a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Holder {
    group: u64,
    member: Option<u64>,
}

impl Holder {
    pub fn group(name: &impl Hash) -> Self {
        Self {
            group: hash(name),
            member: None,
        }
    }

    #[must_use]
    pub fn member(self, name: &impl Hash) -> Self {
        Self {
            member: Some(hash(name)),
            ..self
        }
    }

    /// Its group, and itself if it is a member.
    fn accounts(self) -> impl Iterator<Item = Self> {
        let group = Self {
            member: None,
            ..self
        };
        std::iter::once(group).chain(self.member.map(|_| self))
    }
}

fn hash(name: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

/// Why memory was not reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The member has its part already, or it is another one's turn.
    Own,
    /// The pool, or the part of the group, is used up.
    Shared,
}

/// Clones share the budget.
#[derive(Clone, Debug)]
pub struct MemoryPool(Arc<Mutex<Accounts>>);

#[derive(Debug)]
struct Accounts {
    bytes_max: usize,
    used: usize,
    /// Without the holders that have nothing.
    held: HashMap<Holder, usize>,
    /// How many waiters of each group have nothing. Without the groups that have no such waiter.
    first_in_line: HashMap<u64, usize>,
}

/// Counts a waiter that has nothing, until it is dropped.
struct FirstInLine<'a> {
    pool: &'a MemoryPool,
    group: u64,
}

/// Memory that counts as used until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    pool: MemoryPool,
    holder: Holder,
    bytes: usize,
}

impl Accounts {
    const fn free(&self) -> usize {
        self.bytes_max.saturating_sub(self.used)
    }

    fn check(&self, holder: Holder, bytes: usize) -> Result<(), Shortage> {
        let mut held = holder.accounts().map(|it| self.held.get(&it).copied());
        let of_group = held.next().flatten().unwrap_or(0);
        let own = held.next().map_or(of_group, Option::unwrap_or_default);
        let left = self.free().checked_sub(bytes);
        let fits = left.is_some_and(|left| (of_group + bytes) / GROUP_FACTOR <= left);
        // Otherwise a large record would wait for ever, while greedy groups take each byte that becomes free.
        let may_overdraw = of_group < self.free();
        let own_max = if self.first_in_line.contains_key(&holder.group) {
            0
        } else {
            self.free() / MEMBER_DIVISOR
        };
        if own == 0 && bytes <= GRANTED_BYTES {
            Ok(())
        } else if holder.member.is_some() && own > own_max {
            Err(Shortage::Own)
        } else if fits || may_overdraw {
            Ok(())
        } else {
            Err(Shortage::Shared)
        }
    }

    fn add(&mut self, holder: Holder, bytes: usize) {
        self.used += bytes;
        for account in holder.accounts().filter(|_| bytes > 0) {
            *self.held.entry(account).or_default() += bytes;
        }
    }

    fn remove(&mut self, holder: Holder, bytes: usize) {
        self.used -= bytes;
        for account in holder.accounts() {
            subtract(&mut self.held, account, bytes);
        }
    }
}

fn subtract<K: Copy + Eq + Hash>(counts: &mut HashMap<K, usize>, key: K, amount: usize) {
    match counts.get_mut(&key) {
        Some(count) if *count > amount => *count -= amount,
        _ => drop(counts.remove(&key)),
    }
}

impl MemoryPool {
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Accounts {
            bytes_max,
            used: 0,
            held: HashMap::new(),
            first_in_line: HashMap::new(),
        })))
    }

    /// What the group of `holder` has reserved.
    pub fn bytes_of_group(&self, holder: Holder) -> usize {
        let accounts = self.0.lock();
        let group = holder.accounts().next();
        group
            .and_then(|it| accounts.held.get(&it).copied())
            .unwrap_or(0)
    }

    pub fn try_reserve(&self, holder: Holder, bytes: usize) -> Result<Reservation, Shortage> {
        let mut accounts = self.0.lock();
        accounts.check(holder, bytes)?;
        Ok(self.take(&mut accounts, holder, bytes))
    }

    /// Waits until `bytes` are reserved, and tells `on_shortage` of each attempt that fails. The caller sets the deadline.
    pub async fn reserve(
        &self,
        holder: Holder,
        bytes: usize,
        on_shortage: impl Fn(Shortage),
    ) -> Reservation {
        let mut backoff = BACKOFF;
        loop {
            match self.try_reserve(holder, bytes) {
                Ok(reservation) => return reservation,
                Err(shortage) => on_shortage(shortage),
            }
            let _place = self.go_first(holder);
            sleep(backoff.next_delay()).await;
        }
    }

    /// `None` for a member that has memory. A holder that is no member stands for one call, which has none.
    fn go_first(&self, holder: Holder) -> Option<FirstInLine<'_>> {
        let mut accounts = self.0.lock();
        if holder.member.is_some() && accounts.held.contains_key(&holder) {
            return None;
        }
        *accounts.first_in_line.entry(holder.group).or_default() += 1;
        Some(FirstInLine {
            pool: self,
            group: holder.group,
        })
    }

    /// Reserves up to `wanted` bytes at once, for work that can do with less. It gets `least` even from a full pool.
    pub fn share(&self, holder: Holder, wanted: usize, least: usize) -> Reservation {
        let mut accounts = self.0.lock();
        let bytes = wanted.min(SHARE_BYTES_MIN.max(accounts.free() / 3));
        let bytes = match accounts.check(holder, bytes) {
            Ok(()) => bytes,
            Err(_) => wanted.min(least),
        };
        self.take(&mut accounts, holder, bytes)
    }

    fn take(&self, accounts: &mut Accounts, holder: Holder, bytes: usize) -> Reservation {
        accounts.add(holder, bytes);
        Reservation {
            pool: self.clone(),
            holder,
            bytes,
        }
    }
}

impl Reservation {
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Gives back all but `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let unused = self.bytes.saturating_sub(bytes);
        if unused > 0 {
            self.pool.0.lock().remove(self.holder, unused);
            self.bytes = bytes;
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Drop for FirstInLine<'_> {
    fn drop(&mut self) {
        subtract(&mut self.pool.0.lock().first_in_line, self.group, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Lets `holders` take turns until none gets another mebibyte.
    fn take_all(pool: &MemoryPool, holders: &[Holder]) -> Vec<Reservation> {
        let attempts = holders.iter().cycle().take(100 * holders.len());
        let taken = attempts.filter_map(|holder| pool.try_reserve(*holder, MIB).ok());
        taken.collect()
    }

    #[test]
    fn greedy_holders_leave_memory_for_the_others() {
        let images = Holder::group(&"images");
        let members = |count| (0..count).map(|it| images.member(&it)).collect::<Vec<_>>();
        for (greedy, has_room_in_group) in [
            (vec![images], false),
            (members(1), true),
            (members(10), true),
            (members(200), false),
        ] {
            let pool = MemoryPool::new(64 * MIB);
            let taken = take_all(&pool, &greedy);
            assert!((12..=57).contains(&taken.len()), "{}", taken.len());
            assert!(pool.try_reserve(Holder::group(&"orders"), 7 * MIB).is_ok());
            let newcomer = pool.try_reserve(images.member(&"new"), 2 * MIB);
            assert_eq!(newcomer.is_ok(), has_room_in_group, "{}", greedy.len());
            drop((taken, newcomer));
            let accounts = pool.0.lock();
            assert_eq!((accounts.used, accounts.held.len()), (0, 0));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn freed_memory_goes_to_a_waiter_with_nothing_before_members_that_have_some() {
        let images = Holder::group(&"images");
        let greedy: Vec<_> = (0..20).map(|it| images.member(&it)).collect();
        for newcomer in [images, images.member(&"new")] {
            let pool = MemoryPool::new(64 * MIB);
            let taken = take_all(&pool, &greedy);
            let mut waiting = Box::pin(pool.reserve(newcomer, 2 * MIB, |_| ()));
            let wait = Duration::from_secs(1);
            assert!(tokio::time::timeout(wait, &mut waiting).await.is_err());

            drop(taken);
            let taken = take_all(&pool, &greedy);
            assert_eq!(taken.len(), greedy.len(), "one for each");
            assert!(tokio::time::timeout(wait, waiting).await.is_ok());
            assert!(!take_all(&pool, &greedy).is_empty(), "nobody waits now");
        }
    }

    #[test]
    fn shares_get_smaller_and_never_fail() {
        let pool = MemoryPool::new(64 * MIB);
        let holder = Holder::group(&"orders");
        let shares: Vec<_> = (0..100)
            .map(|_| pool.share(holder, 10 * MIB, 100))
            .collect();
        assert_eq!((shares[0].bytes(), shares[99].bytes()), (10 * MIB, 100));
        assert!(shares.iter().map(Reservation::bytes).sum::<usize>() <= 64 * MIB);
    }

    #[tokio::test(start_paused = true)]
    async fn only_one_reservation_overdraws_the_pool() {
        let pool = MemoryPool::new(8 * MIB);
        let _greedy = take_all(&pool, &[Holder::group(&"logs")]);
        let large = |name| pool.reserve(Holder::group(&name), 20 * MIB, |_| ());
        let first = large("images").await;
        let second = tokio::time::timeout(Duration::from_mins(1), large("scans"));
        assert!(second.await.is_err());
        drop(first);
        assert_eq!(large("scans").await.bytes(), 20 * MIB);
    }
}
