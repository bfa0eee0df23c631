//! Answers a Digest challenge (RFC 7616, and RFC 2069 for old devices). Performs no I/O.
//!
//! Values stay bytes, because a realm is hashed as the server sent it, whatever its encoding.

use aws_lc_rs::digest::{SHA256, SHA512_256, digest};
use http::header::{HeaderMap, WWW_AUTHENTICATE};
use md5::{Digest, Md5};
use std::collections::HashMap;

/// Each nonce is used for one request.
const NONCE_COUNT: &[u8] = b"00000001";

type Parameters = HashMap<String, Vec<u8>>;

#[derive(Clone, Copy)]
enum Algorithm {
    Md5,
    Sha256,
    Sha512_256,
}

pub(super) struct Challenge {
    parameters: Parameters,
    algorithm: Algorithm,
    is_session: bool,
    qop: Option<&'static str>,
}

/// What an answer proves.
pub(super) struct Subject<'a> {
    pub(super) user: &'a str,
    pub(super) password: &'a str,
    pub(super) method: &'a str,
    pub(super) uri: &'a str,
    pub(super) body: &'a [u8],
}

impl Challenge {
    /// Returns the first challenge that can be answered. Servers list them in their order of preference.
    pub(super) fn find(headers: &HeaderMap) -> Option<Challenge> {
        let challenges = headers.get_all(WWW_AUTHENTICATE).iter().flat_map(|value| parse(value.as_bytes()));
        challenges
            .filter(|(scheme, _)| scheme == "digest")
            .find_map(|(_, parameters)| Challenge::new(parameters))
    }

    fn new(parameters: Parameters) -> Option<Challenge> {
        let text = |name: &str| parameters.get(name).map(|value| lower_case(value)).unwrap_or_default();
        let (name, offered) = (text("algorithm"), text("qop"));
        let algorithm = match name.trim_end_matches("-sess") {
            "" | "md5" => Algorithm::Md5,
            "sha-256" => Algorithm::Sha256,
            "sha-512-256" => Algorithm::Sha512_256,
            _ => return None,
        };
        let qop =
            ["auth", "auth-int"].into_iter().find(|qop| offered.split(',').any(|one| one.trim() == *qop));
        let is_session = name.ends_with("-sess");
        parameters.contains_key("nonce").then_some(Challenge { parameters, algorithm, is_session, qop })
    }

    /// Returns whether the previous answer was refused only because its nonce had expired.
    pub(super) fn is_stale(&self) -> bool {
        self.get("stale").eq_ignore_ascii_case(b"true")
    }

    /// Returns the value of the `Authorization` header.
    pub(super) fn answer(&self, subject: &Subject<'_>, client_nonce: &[u8]) -> Vec<u8> {
        let (user, realm) = (subject.user.as_bytes(), self.get("realm"));
        let hashed_user =
            self.get("userhash").eq_ignore_ascii_case(b"true").then(|| self.hash(&[user, realm]));
        let mut fields = vec![
            quoted("Digest username", hashed_user.as_deref().unwrap_or(user)),
            quoted("realm", realm),
            quoted("nonce", self.get("nonce")),
            quoted("uri", subject.uri.as_bytes()),
        ];
        if self.qop.is_some() || self.is_session {
            fields.push(quoted("cnonce", client_nonce));
        }
        if let Some(qop) = self.qop {
            fields.extend([[b"nc=", NONCE_COUNT].concat(), format!("qop={qop}").into_bytes()]);
        }
        fields.push(quoted("response", &self.response(subject, client_nonce)));
        fields.extend(self.parameters.get("opaque").map(|opaque| quoted("opaque", opaque)));
        fields.extend(self.parameters.get("algorithm").map(|name| [b"algorithm=", name.as_slice()].concat()));
        fields.extend(hashed_user.map(|_| b"userhash=true".to_vec()));
        fields.join(b", ".as_slice())
    }

    fn response(&self, subject: &Subject<'_>, client_nonce: &[u8]) -> Vec<u8> {
        let (method, uri, nonce) = (subject.method.as_bytes(), subject.uri.as_bytes(), self.get("nonce"));
        let mut key = self.hash(&[subject.user.as_bytes(), self.get("realm"), subject.password.as_bytes()]);
        if self.is_session {
            key = self.hash(&[&key, nonce, client_nonce]);
        }
        let request = match self.qop {
            Some("auth-int") => self.hash(&[method, uri, &self.hash(&[subject.body])]),
            _ => self.hash(&[method, uri]),
        };
        match self.qop {
            Some(qop) => self.hash(&[&key, nonce, NONCE_COUNT, client_nonce, qop.as_bytes(), &request]),
            None => self.hash(&[&key, nonce, &request]),
        }
    }

    fn get(&self, name: &str) -> &[u8] {
        self.parameters.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    fn hash(&self, parts: &[&[u8]]) -> Vec<u8> {
        let data = parts.join(&b':');
        let digits = match self.algorithm {
            Algorithm::Md5 => hex::encode(Md5::digest(&data)),
            Algorithm::Sha256 => hex::encode(digest(&SHA256, &data)),
            Algorithm::Sha512_256 => hex::encode(digest(&SHA512_256, &data)),
        };
        digits.into_bytes()
    }
}

fn quoted(name: &str, value: &[u8]) -> Vec<u8> {
    let mut field = format!("{name}=\"").into_bytes();
    for byte in value {
        if matches!(byte, b'"' | b'\\') {
            field.push(b'\\');
        }
        field.push(*byte);
    }
    field.push(b'"');
    field
}

fn lower_case(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).to_ascii_lowercase()
}

/// Splits a `WWW-Authenticate` header into schemes with their parameters. Commas between parameters are optional.
fn parse(mut rest: &[u8]) -> Vec<(String, Parameters)> {
    let mut challenges: Vec<(String, Parameters)> = Vec::new();
    while !rest.is_empty() {
        let word = lower_case(take_until(&mut rest, b"=, \t"));
        rest = rest.trim_ascii_start();
        if let Some(after) = rest.strip_prefix(b"=") {
            rest = after.trim_ascii_start();
            let value = take_value(&mut rest);
            if let Some((_, parameters)) = challenges.last_mut() {
                parameters.insert(word, value);
            }
        } else if !word.is_empty() {
            challenges.push((word, Parameters::new()));
        }
        rest = rest.strip_prefix(b",").unwrap_or(rest);
    }
    challenges
}

fn take_until<'a>(rest: &mut &'a [u8], separators: &[u8]) -> &'a [u8] {
    let (taken, after) = rest.split_at(rest.iter().take_while(|byte| !separators.contains(byte)).count());
    *rest = after;
    taken
}

fn take_value(rest: &mut &[u8]) -> Vec<u8> {
    let Some(inside) = rest.strip_prefix(b"\"") else { return take_until(rest, b", \t").to_vec() };
    let (mut bytes, mut value) = (inside.iter(), Vec::new());
    while let Some(byte) = bytes.next().filter(|byte| **byte != b'"') {
        value.extend(if *byte == b'\\' { bytes.next() } else { Some(byte) });
    }
    *rest = bytes.as_slice();
    value
}
