//! Random numbers: IDs of streams and shards, request IDs, nonces of encrypted tokens. All other code takes them from
//! here, so a simulation can replay a run from its seed.

use std::fmt;

use parking_lot::Mutex;
use ring::rand::{SecureRandom, SystemRandom};

/// A cryptographically secure source of random bytes.
pub trait Entropy: Send + Sync + 'static {
    fn fill(&self, bytes: &mut [u8]);

    /// A random nonce for an encrypted token.
    fn nonce(&self) -> [u8; 12] {
        let mut bytes = [0; 12];
        self.fill(&mut bytes);
        bytes
    }

    /// A random 128-bit ID.
    fn random_u128(&self) -> u128 {
        let mut bytes = [0; 16];
        self.fill(&mut bytes);
        u128::from_be_bytes(bytes)
    }
}

/// Bytes requested from the operating system at a time, enough for about 40 requests. Each call costs a system call.
const POOL_BYTES: usize = 4096;

/// The random number generator of the operating system, with a buffer.
pub struct SystemEntropy {
    system: SystemRandom,
    pool: Mutex<Pool>,
}

/// Buffered random bytes. The first `left` of them are unused.
struct Pool {
    bytes: Box<[u8; POOL_BYTES]>,
    left: usize,
}

impl SystemEntropy {
    #[allow(
        clippy::new_without_default,
        reason = "the source of randomness is an explicit choice"
    )]
    pub fn new() -> Self {
        Self {
            system: SystemRandom::new(),
            pool: Mutex::new(Pool {
                bytes: Box::new([0; POOL_BYTES]),
                left: 0,
            }),
        }
    }

    fn draw(&self, bytes: &mut [u8]) {
        self.system
            .fill(bytes)
            .expect("getrandom does not fail once the machine has booted");
    }
}

impl fmt::Debug for SystemEntropy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the buffer, whose bytes become the secrets of future requests.
        f.debug_struct("SystemEntropy").finish_non_exhaustive()
    }
}

impl Entropy for SystemEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        if bytes.len() > POOL_BYTES {
            return self.draw(bytes);
        }
        let mut pool = self.pool.lock();
        if pool.left < bytes.len() {
            self.draw(&mut *pool.bytes);
            pool.left = POOL_BYTES;
        }
        let end = pool.left;
        pool.left -= bytes.len();
        let given = pool.left..end;
        bytes.copy_from_slice(&pool.bytes[given.clone()]);
        // Used bytes are erased: they must not be returned again or stay in memory.
        pool.bytes[given].fill(0);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_byte_is_random_and_used_once() {
        let entropy = SystemEntropy::new();
        let drawn: HashSet<u128> = (0..10 * POOL_BYTES)
            .map(|_| entropy.random_u128())
            .collect();
        assert_eq!(drawn.len(), 10 * POOL_BYTES);
        for length in [
            16,
            POOL_BYTES - 1,
            POOL_BYTES,
            POOL_BYTES + 1,
            3 * POOL_BYTES,
        ] {
            let mut bytes = vec![0; length];
            entropy.fill(&mut bytes);
            for end in bytes.chunks(16).filter(|end| end.len() == 16) {
                assert_ne!(end, [0; 16], "of {length} bytes");
            }
        }
    }
}
