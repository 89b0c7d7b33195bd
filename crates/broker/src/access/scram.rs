//! The cryptography of SCRAM (RFC 5802). Passwords are used as UTF-8 without SASLprep, as in Kafka.

use flotilla_types::scram::{Credential, ITERATIONS, Mechanism};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hmac, pbkdf2};
use std::num::NonZeroU32;

/// The size of salts and nonces.
const RANDOM_BYTES: usize = 24;

/// Unpredictable bytes for a salt or a nonce.
pub fn random() -> [u8; RANDOM_BYTES] {
    let mut bytes = [0; RANDOM_BYTES];
    SystemRandom::new().fill(&mut bytes).expect("the system provides random bytes");
    bytes
}

/// A credential with a new salt. Takes a few milliseconds.
pub fn derive(mechanism: Mechanism, password: &str) -> Credential {
    let (salt, iterations) = (random(), *ITERATIONS.start());
    from_salted(mechanism, &salt, iterations, &salt_password(mechanism, password, &salt, iterations))
}

/// The credential of a salted password, which itself is enough to log in and must not be stored.
pub fn from_salted(mechanism: Mechanism, salt: &[u8], iterations: u32, salted: &[u8]) -> Credential {
    let stored_key = hash(mechanism, &sign(mechanism, salted, b"Client Key"));
    Credential {
        salt: salt.to_vec(),
        iterations,
        stored_key,
        server_key: sign(mechanism, salted, b"Server Key"),
    }
}

/// `SaltedPassword` in the RFC.
pub fn salt_password(mechanism: Mechanism, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
    let algorithm = match mechanism {
        Mechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        Mechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; mechanism.key_bytes()];
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// The proof that a client with this salted password sends for an exchange.
pub fn prove(mechanism: Mechanism, salted: &[u8], transcript: &[u8]) -> Vec<u8> {
    let client_key = sign(mechanism, salted, b"Client Key");
    xor(&client_key, &sign(mechanism, &hash(mechanism, &client_key), transcript))
}

/// Returns the server's signature of an exchange if the client's proof is valid.
pub(crate) fn verify(
    mechanism: Mechanism,
    credential: &Credential,
    transcript: &[u8],
    proof: &[u8],
) -> Option<Vec<u8>> {
    let client_key = xor(proof, &sign(mechanism, &credential.stored_key, transcript));
    let difference = xor(&hash(mechanism, &client_key), &credential.stored_key);
    // The comparison takes constant time.
    let is_valid = std::hint::black_box(difference.iter().fold(0, |all, byte| all | byte)) == 0;
    (is_valid && proof.len() == mechanism.key_bytes())
        .then(|| sign(mechanism, &credential.server_key, transcript))
}

/// A credential that no password matches. Its salt depends only on `secret` and the name, so it looks like a real one.
pub(crate) fn decoy(mechanism: Mechanism, secret: &[u8], name: &str) -> Credential {
    let salt = sign(mechanism, secret, name.as_bytes());
    from_salted(mechanism, &salt[..RANDOM_BYTES], *ITERATIONS.start(), &random())
}

const fn algorithm(mechanism: Mechanism) -> hmac::Algorithm {
    match mechanism {
        Mechanism::Sha256 => hmac::HMAC_SHA256,
        Mechanism::Sha512 => hmac::HMAC_SHA512,
    }
}

fn sign(mechanism: Mechanism, key: &[u8], message: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithm(mechanism), key), message).as_ref().to_vec()
}

fn hash(mechanism: Mechanism, message: &[u8]) -> Vec<u8> {
    digest::digest(algorithm(mechanism).digest_algorithm(), message).as_ref().to_vec()
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    #[test]
    fn the_exchange_of_rfc_7677_is_verified() {
        let (mechanism, decode) = (Mechanism::Sha256, |text: &str| STANDARD.decode(text).unwrap());
        let (salt, nonce) =
            ("W22ZaJ0SNY7soEsUEjb6gQ==", "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let transcript = format!("n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s={salt},i=4096,c=biws,r={nonce}");
        let salted = salt_password(mechanism, "pencil", &decode(salt), 4096);
        let credential = from_salted(mechanism, &decode(salt), 4096, &salted);
        let proof = decode("dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(prove(mechanism, &salted, transcript.as_bytes()), proof);
        let check = |proof: &[u8]| verify(mechanism, &credential, transcript.as_bytes(), proof);
        assert_eq!(check(&proof), Some(decode("6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")));
        for wrong in [&[][..], &proof[1..], &[&proof[..], &[0]].concat(), &[0; 32]] {
            assert_eq!(check(wrong), None);
        }
    }
}
