//! SCRAM credentials (RFC 5802): what a cluster stores of a password.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;

/// The iteration counts that Kafka accepts. The lowest is the default.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;
const SALT_MAX_BYTES: usize = 1024;

/// The hash function of a credential. The discriminants are Kafka's, and are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Mechanism {
    /// `SCRAM-SHA-256`.
    Sha256 = 1,
    /// `SCRAM-SHA-512`.
    Sha512 = 2,
}

impl Mechanism {
    /// All mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The name in SASL.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The mechanism with this discriminant.
    pub fn from_number(number: i64) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| *mechanism as i64 == number)
    }

    /// The size of a hash, and thus of the keys.
    pub const fn key_bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }
}

/// The verifier of a password. It allows offline guessing, so it is never listed or logged.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Credential {
    /// The salt.
    pub salt: Vec<u8>,
    /// The number of rounds of PBKDF2.
    pub iterations: u32,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Proves to the client that the server has the credential.
    pub server_key: Vec<u8>,
}

impl Credential {
    /// Validates the sizes.
    pub fn check(&self, mechanism: Mechanism) -> Result<(), String> {
        let (salt, key) = (self.salt.len(), mechanism.key_bytes());
        if !ITERATIONS.contains(&self.iterations) {
            let (min, max) = ITERATIONS.into_inner();
            return Err(format!("iterations is {}, expected {min} to {max}", self.iterations));
        }
        if !(1..=SALT_MAX_BYTES).contains(&salt) {
            return Err(format!("salt has {salt} bytes, expected 1 to {SALT_MAX_BYTES}"));
        }
        match [&self.stored_key, &self.server_key].into_iter().find(|given| given.len() != key) {
            Some(given) => {
                Err(format!("a key has {} bytes, expected {key} for {}", given.len(), mechanism.name()))
            }
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}
