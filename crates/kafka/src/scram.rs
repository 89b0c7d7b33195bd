//! The messages of the SASL mechanism SCRAM (RFC 5802), without channel binding.

use crate::sasl::unescape;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Limits the memory of an unauthenticated connection.
const MESSAGE_MAX_BYTES: usize = 4096;

/// An exchange after the client's first message.
#[derive(Clone)]
pub(crate) struct Exchange {
    pub user: String,
    /// The start of the first message, which the final one repeats.
    header: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// The messages so far, which the proof signs.
    transcript: String,
}

impl Exchange {
    /// Parses the client's first message. Extensions are ignored, except the one for delegation tokens.
    pub fn start(message: &[u8], server_nonce: &[u8]) -> Result<Self, &'static str> {
        let parse = || {
            let (flag, rest) = text(message)?.split_once(',')?;
            let (id, bare) = rest.split_once(',')?;
            let mut attributes = bare.split(',');
            let user = unescape(attributes.next()?.strip_prefix("n=")?)?;
            let nonce = attributes.next()?.strip_prefix("r=")?;
            let is_valid = !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic());
            is_valid.then_some((flag, id, bare, user, nonce))
        };
        let (flag, id, bare, user, client_nonce) = parse().ok_or("the first SCRAM message is malformed")?;
        if !matches!(flag, "n" | "y") {
            return Err("SCRAM with channel binding is not supported");
        }
        if !id.is_empty() && id.strip_prefix("a=").and_then(unescape).as_ref() != Some(&user) {
            return Err("the authorization id must be empty or the user name");
        }
        if bare.split(',').any(|attribute| attribute.eq_ignore_ascii_case("tokenauth=true")) {
            return Err("delegation tokens are not supported");
        }
        Ok(Self {
            user,
            header: format!("{flag},{id},"),
            client_nonce: client_nonce.to_owned(),
            nonce: format!("{client_nonce}{}", STANDARD.encode(server_nonce)),
            transcript: bare.to_owned(),
        })
    }

    /// Returns the server's first message.
    pub fn challenge(&mut self, salt: &[u8], iterations: u32) -> String {
        let challenge = format!("r={},s={},i={iterations}", self.nonce, STANDARD.encode(salt));
        self.transcript = format!("{},{challenge}", self.transcript);
        challenge
    }

    /// Parses the client's final message. Returns the transcript and its proof.
    pub fn finish(&self, message: &[u8]) -> Result<(String, Vec<u8>), &'static str> {
        let parse = || {
            let (signed, proof) = text(message)?.rsplit_once(",p=")?;
            let mut attributes = signed.split(',');
            let header = STANDARD.decode(attributes.next()?.strip_prefix("c=")?).ok()?;
            Some((signed, header, attributes.next()?.strip_prefix("r=")?, STANDARD.decode(proof).ok()?))
        };
        let (signed, header, nonce, proof) = parse().ok_or("the final SCRAM message is malformed")?;
        // librdkafka before 2.6.1 repeats its own nonce in front.
        let is_fresh = nonce == self.nonce || nonce.strip_prefix(&self.client_nonce) == Some(&self.nonce);
        if !is_fresh || header != self.header.as_bytes() {
            return Err("the final SCRAM message has the nonce or the header of another exchange");
        }
        Ok((format!("{},{signed}", self.transcript), proof))
    }
}

/// The server's final message.
pub(crate) fn verifier(signature: &[u8]) -> String {
    format!("v={}", STANDARD.encode(signature))
}

fn text(message: &[u8]) -> Option<&str> {
    std::str::from_utf8(message).ok().filter(|text| text.len() <= MESSAGE_MAX_BYTES)
}
