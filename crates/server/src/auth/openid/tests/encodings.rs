//! Tests the encodings of keys, by verifying a signature with each parsed key.

use super::super::keys::decode;
use super::super::signatures::tests::{MESSAGE, MODULUS, SIGNATURE};
use super::*;
use ::base64::Engine as _;
use ::base64::engine::general_purpose::{STANDARD, URL_SAFE};
use flotilla_tls::issue::{Authority, days};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};

fn with(key: &Value, fields: Value) -> Value {
    let mut key = key.clone();
    key.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    key
}

fn rsa(fields: Value) -> Value {
    with(&json!({ "kty": "RSA", "n": MODULUS, "e": "AQAB" }), fields)
}

/// A certificate in base64 with line breaks, and a token signed with its key.
fn certificate_and_token() -> (String, String) {
    let issued = Authority::new(days(NOW * 1000, 1)).unwrap().client("provider").unwrap();
    let body = |pem: &str| pem.split("-----").nth(2).unwrap().to_owned();
    let (key, random) = (decode(&body(&issued.key)).unwrap(), SystemRandom::new());
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key, &random).unwrap();
    let message = format!("{}.e30", base64(r#"{"alg":"ES256"}"#));
    let signature = base64(key.sign(&random, message.as_bytes()).unwrap());
    (body(&issued.certificate), format!("{message}.{signature}"))
}

#[test]
fn every_encoding_of_a_key_verifies_its_signatures() {
    signatures::install();
    let modulus = decode(MODULUS).unwrap();
    let with_sign = |number: &[u8]| base64([&[0_u8][..], number].concat());
    let issuer = std::iter::repeat_with(|| Issuer::new("a")).find(|issuer| issuer.public()[1] == 0).unwrap();
    let ec = |fields| with(&issuer.key(), fields);
    let (by_rsa, by_ec) = (format!("{MESSAGE}.{SIGNATURE}"), issuer.token(&good()));
    let (certificate, by_certificate) = certificate_and_token();
    for (token, key) in [
        (&by_rsa, rsa(json!({}))),
        (&by_rsa, rsa(json!({ "n": with_sign(&modulus), "e": "AAEAAQ" }))),
        (&by_rsa, rsa(json!({ "n": URL_SAFE.encode(&modulus) }))),
        (&by_rsa, rsa(json!({ "n": STANDARD.encode(&modulus) }))),
        (&by_rsa, rsa(json!({ "alg": "", "use": null, "key_ops": [], "x5c": [] }))),
        (&by_rsa, rsa(json!({ "alg": "RS256", "kid": 1, "key_ops": ["verify"] }))),
        (&by_rsa, rsa(json!({ "x5c": ["ignored"], "x5t": "a", "issuer": "https://a/{tenantid}/v2.0" }))),
        (&by_ec, ec(json!({ "x": base64(&issuer.public()[2..33]) }))),
        (&by_ec, ec(json!({ "y": with_sign(&issuer.public()[33..]) }))),
        (&by_ec, ec(json!({ "kid": null, "use": null }))),
        (&by_certificate, json!({ "kty": "EC", "x5c": [certificate] })),
    ] {
        let header = jsonwebtoken::decode_header(token).unwrap();
        let (message, signature) = token.rsplit_once('.').unwrap();
        for document in [json!({ "keys": [key] }), json!([key]), key] {
            let keys = Keys::parse(document.to_string(), &settings("")).unwrap().require_usable().unwrap();
            let key = keys.candidates(header.kid.as_deref(), header.alg).next().unwrap();
            assert!(
                jsonwebtoken::crypto::verify(signature, message.as_bytes(), &key.key, header.alg).unwrap(),
                "{document}"
            );
        }
    }
}

#[test]
fn an_unusable_key_is_explained_and_does_not_affect_others() {
    let (issuer, same_id) = (Issuer::new("a"), Issuer::new("a"));
    for (key, expected) in [
        (with(&issuer.key(), json!({ "use": "enc" })), "key a is not for signatures"),
        (with(&issuer.key(), json!({ "crv": "P-521" })), "curve \"P-521\""),
        (rsa(json!({ "key_ops": ["wrapKey"] })), "key 1 is not for signatures"),
        (rsa(json!({ "alg": "RSA-OAEP" })), "algorithm \"RSA-OAEP\""),
        (rsa(json!({ "alg": "HS256" })), "algorithm \"HS256\""),
        (rsa(json!({ "n": base64([0xff; 128]) })), "size of 1024 bits"),
        (rsa(json!({ "n": "?" })), "no valid \"n\""),
        (json!({ "kty": "RSA", "x5c": ["AAAA"] }), "no valid \"x5c\""),
        (json!({ "kty": "oct", "k": "AAAA" }), "type \"oct\""),
        (json!({ "kty": "AKP", "alg": "ML-DSA-44" }), "type \"AKP\""),
        (Value::Null, "no valid \"kty\""),
    ] {
        let error =
            Keys::parse(json!([key]).to_string(), &settings("")).unwrap().require_usable().unwrap_err();
        assert!(error.contains(expected), "{error}");
        let (provider, _, _file) = provider(&[key, same_id.key(), issuer.key()]);
        assert_eq!([&issuer, &same_id].map(|issuer| cause(&provider, &issuer.token(&good()))), [None, None]);
    }
}

#[test]
fn google_may_omit_the_scheme_of_its_issuer() {
    let issuer = Issuer::new("a");
    let (_, clock, file) = provider(&[issuer.key()]);
    let google =
        Openid { issuer: "https://accounts.google.com".to_owned(), ..settings(file.path().display()) };
    let provider = Provider::open(&google, clock).unwrap().unwrap();
    for name in ["https://accounts.google.com", "accounts.google.com"] {
        assert_eq!(cause(&provider, &issuer.token(&claims("iss", name))), None);
    }
}
