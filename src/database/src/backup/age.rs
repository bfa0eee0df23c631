//! The `age` file format (age-encryption.org/v1) with X25519 keys. Using a standard format lets an operator
//! decrypt a backup without Elpis: `age -d -i KEYFILE data.age | gunzip | mbstream -x`.
//!
//! The cryptographic primitives come from aws-lc-rs, as everywhere else in Elpis. This module only combines
//! them.

use super::bech32;
use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::agreement::{PrivateKey, UnparsedPublicKey, X25519, agree};
use aws_lc_rs::{hmac, rand};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use std::fmt;
use std::io::{BufRead, Error, ErrorKind, Read, Result, Write};

const INTRO: &str = "age-encryption.org/v1";
const STANZA: &str = "X25519";
const WRAP: &[u8] = b"age-encryption.org/v1/X25519";
/// Plaintext bytes per chunk. Each chunk is followed by an authentication tag of `TAG_LEN` bytes.
const PIECE: usize = 64 * 1024;
const TAG: usize = 16;
/// Length of a full base64 line. A shorter line ends the stanza body.
const COLUMNS: usize = 64;
/// Maximum header size in bytes.
const HEADER: usize = 16 * 1024;

/// A private key, which decrypts files encrypted for its [`Recipient`].
#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey(..)")
    }
}

/// A public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recipient([u8; 32]);

fn odd(why: &str) -> Error {
    Error::new(ErrorKind::InvalidData, why.to_owned())
}

fn failed<E>(_: E) -> Error {
    Error::other("cryptographic operation failed")
}

impl Secret {
    /// Generates a random key.
    ///
    /// # Errors
    /// If the system's random number generator fails.
    pub fn random() -> Result<Secret> {
        Ok(Secret(random()?))
    }

    /// Creates a key from any 32 secret bytes.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> Secret {
        Secret(bytes)
    }

    /// Encodes the key as `AGE-SECRET-KEY-1…`.
    #[must_use]
    pub fn text(&self) -> String {
        bech32::encode("age-secret-key-", &self.0).to_uppercase()
    }

    /// Parses the first key in `text`, skipping blank lines and `#` comments. Returns `None` if there is no
    /// valid key.
    #[must_use]
    pub fn read(text: &str) -> Option<Secret> {
        let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        bech32::decode("age-secret-key-", &lines.next()?.to_lowercase()).map(Secret)
    }

    /// Returns the public key.
    ///
    /// # Errors
    /// Only if the cryptography library rejects the key, which does not happen with X25519 keys.
    pub fn recipient(&self) -> Result<Recipient> {
        let public = self.private()?.compute_public_key().map_err(failed)?;
        public.as_ref().try_into().map(Recipient).map_err(failed)
    }

    fn private(&self) -> Result<PrivateKey> {
        PrivateKey::from_private_key(&X25519, &self.0).map_err(failed)
    }

    /// Derives the key that wraps the file key from the X25519 shared secret.
    fn wrapping(&self, other: &[u8; 32], share: &[u8; 32], recipient: &Recipient) -> Result<[u8; 32]> {
        let salt = [*share, recipient.0].concat();
        let public = UnparsedPublicKey::new(&X25519, other);
        agree(&self.private()?, public, odd("the header contains an invalid key"), |agreed| {
            Ok(derive(agreed, &salt, WRAP))
        })
    }
}

impl Recipient {
    /// Encodes the key as `age1…`.
    #[must_use]
    pub fn text(&self) -> String {
        bech32::encode("age", &self.0)
    }

    /// Parses a public key. Returns `None` if it is invalid.
    #[must_use]
    pub fn read(text: &str) -> Option<Recipient> {
        bech32::decode("age", text.trim()).map(Recipient)
    }
}

fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    rand::fill(&mut bytes).map_err(|_| Error::other("the system's random number generator failed"))?;
    Ok(bytes)
}

fn mac(key: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    parts.iter().for_each(|part| context.update(part));
    let mut out = [0; 32];
    out.copy_from_slice(context.sign().as_ref());
    out
}

/// Computes one output block of HKDF-SHA256.
fn derive(secret: &[u8], salt: &[u8], purpose: &[u8]) -> [u8; 32] {
    mac(&mac(salt, &[secret]), &[purpose, &[1]])
}

fn cipher(key: &[u8; 32]) -> Result<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, key).map(LessSafeKey::new).map_err(failed)
}

/// Returns the nonce for the chunk with the given number.
fn nonce(number: u64, last: bool) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[3..11].copy_from_slice(&number.to_be_bytes());
    nonce[11] = u8::from(last);
    Nonce::assume_unique_for_key(nonce)
}

/// An encrypting writer. Unless [`finish`](Encryptor::finish) is called, readers detect the output as
/// truncated.
pub(super) struct Seal<W> {
    to: W,
    key: LessSafeKey,
    number: u64,
    piece: Vec<u8>,
}

impl<W: Write> Seal<W> {
    pub(super) fn new(mut to: W, recipients: &[Recipient]) -> Result<Seal<W>> {
        let file_key: [u8; 16] = random()?;
        let mut header = format!("{INTRO}\n");
        for recipient in recipients {
            let once = Secret::random()?;
            let share = once.recipient()?.0;
            let mut wrapped = file_key.to_vec();
            cipher(&once.wrapping(&recipient.0, &share, recipient)?)?
                .seal_in_place_append_tag(nonce(0, false), Aad::empty(), &mut wrapped)
                .map_err(failed)?;
            let (share, wrapped) = (BASE64.encode(share), BASE64.encode(wrapped));
            header.push_str(&format!("-> {STANZA} {share}\n{wrapped}\n"));
        }
        header.push_str("---");
        let sum = BASE64.encode(mac(&derive(&file_key, &[], b"header"), &[header.as_bytes()]));
        let salt: [u8; 16] = random()?;
        to.write_all(format!("{header} {sum}\n").as_bytes())?;
        to.write_all(&salt)?;
        let key = cipher(&derive(&file_key, &salt, b"payload"))?;
        Ok(Seal { to, key, number: 0, piece: Vec::with_capacity(PIECE + TAG) })
    }

    fn send(&mut self, last: bool) -> Result<()> {
        let nonce = nonce(self.number, last);
        self.key.seal_in_place_append_tag(nonce, Aad::empty(), &mut self.piece).map_err(failed)?;
        let written = self.to.write_all(&self.piece);
        // Advance even after an error, because the compressor may write again when it is dropped.
        self.number += 1;
        self.piece.clear();
        written
    }

    /// Writes the final chunk and returns the inner writer.
    pub(super) fn finish(mut self) -> Result<W> {
        self.send(true)?;
        Ok(self.to)
    }
}

impl<W: Write> Write for Seal<W> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        // Keep a full chunk buffered until more data arrives. Only then is it known not to be the final
        // chunk.
        if self.piece.len() == PIECE && !bytes.is_empty() {
            self.send(false)?;
        }
        let count = bytes.len().min(PIECE - self.piece.len());
        self.piece.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> Result<()> {
        self.to.flush()
    }
}

/// A decrypting reader. It authenticates each chunk before returning any of its bytes, and detects
/// truncation.
pub(super) struct Open<R> {
    from: R,
    key: LessSafeKey,
    number: u64,
    plain: Vec<u8>,
    at: usize,
    /// The first byte of the next chunk.
    ahead: Option<u8>,
    ended: bool,
}

impl<R: BufRead> Open<R> {
    /// Reads the header and prepares to decrypt the payload.
    ///
    /// # Errors
    /// `PermissionDenied` if none of the keys can decrypt the file.
    pub(super) fn new(mut from: R, secrets: &[Secret]) -> Result<Open<R>> {
        let file_key = header(&mut from, secrets)?;
        let mut salt = [0; 16];
        from.read_exact(&mut salt)?;
        let key = cipher(&derive(&file_key, &salt, b"payload"))?;
        let mut open = Open { from, key, number: 0, plain: Vec::new(), at: 0, ahead: None, ended: false };
        open.ahead = open.byte()?;
        Ok(open)
    }

    fn byte(&mut self) -> Result<Option<u8>> {
        let mut byte = [0];
        Ok((self.from.by_ref().take(1).read(&mut byte)? == 1).then_some(byte[0]))
    }

    fn next(&mut self) -> Result<()> {
        let first = self.ahead.take().ok_or_else(|| odd("the file is truncated"))?;
        self.plain.clear();
        self.plain.push(first);
        self.from.by_ref().take((PIECE + TAG - 1) as u64).read_to_end(&mut self.plain)?;
        self.ahead = self.byte()?;
        let last = self.ahead.is_none();
        let opened = self.key.open_in_place(nonce(self.number, last), Aad::empty(), &mut self.plain);
        let length = opened.map_err(|_| odd("the file is corrupt or truncated"))?.len();
        if length == 0 && self.number > 0 {
            return Err(odd("the file's final chunk is empty"));
        }
        self.plain.truncate(length);
        (self.at, self.ended, self.number) = (0, last, self.number + 1);
        Ok(())
    }
}

impl<R: BufRead> Read for Open<R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        while self.at == self.plain.len() && !self.ended {
            self.next()?;
        }
        let count = into.len().min(self.plain.len() - self.at);
        into[..count].copy_from_slice(&self.plain[self.at..self.at + count]);
        self.at += count;
        Ok(count)
    }
}

/// Reads the header and returns the file key, if one of `secrets` can unwrap it.
fn header(from: &mut impl BufRead, secrets: &[Secret]) -> Result<[u8; 16]> {
    let mut text = String::new();
    let mut line = |text: &mut String| -> Result<String> {
        let begin = text.len();
        from.by_ref().take((HEADER - begin.min(HEADER)) as u64).read_line(text)?;
        let line =
            text[begin..].strip_suffix('\n').ok_or_else(|| odd("the header is truncated or too long"))?;
        Ok(line.to_owned())
    };
    if line(&mut text)? != INTRO {
        return Err(odd("not an age file"));
    }
    let mut wrapped: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    let mut next = line(&mut text)?;
    let sum = loop {
        if let Some(sum) = next.strip_prefix("--- ") {
            break sum.to_owned();
        }
        let words: Vec<String> = next.split(' ').map(str::to_owned).collect();
        if words.first().is_none_or(|word| word != "->") {
            return Err(odd("the header is corrupt"));
        }
        let mut body = String::new();
        loop {
            next = line(&mut text)?;
            body.push_str(&next);
            if next.len() < COLUMNS {
                break;
            }
        }
        if let [_, kind, share] = words.as_slice()
            && kind == STANZA
        {
            let plain = |text: &str| BASE64.decode(text).map_err(|_| odd("the header is corrupt"));
            wrapped.push((plain(share)?, plain(&body)?));
        }
        next = line(&mut text)?;
    };
    let signed = text.len() - sum.len() - 2;
    for secret in secrets {
        let recipient = secret.recipient()?;
        for (share, body) in &wrapped {
            let Ok(share) = <[u8; 32]>::try_from(share.as_slice()) else { continue };
            let key = cipher(&secret.wrapping(&share, &share, &recipient)?)?;
            let mut body = body.clone();
            let Ok(opened) = key.open_in_place(nonce(0, false), Aad::empty(), &mut body) else { continue };
            let file_key: [u8; 16] = (&*opened).try_into().map_err(|_| odd("the header is corrupt"))?;
            let key = hmac::Key::new(hmac::HMAC_SHA256, &derive(&file_key, &[], b"header"));
            let sum = BASE64.decode(&sum).map_err(|_| odd("the header is corrupt"))?;
            let same = hmac::verify(&key, &text.as_bytes()[..signed], &sum);
            return same.map(|()| file_key).map_err(|_| odd("the header is corrupt"));
        }
    }
    Err(Error::new(ErrorKind::PermissionDenied, "the file was encrypted for different keys"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seal(plain: &[u8], recipients: &[Recipient]) -> Vec<u8> {
        let mut seal = Seal::new(Vec::new(), recipients).unwrap();
        for part in plain.chunks(10_000) {
            seal.write_all(part).unwrap();
        }
        seal.finish().unwrap()
    }

    fn open(sealed: &[u8], secrets: &[Secret]) -> Result<Vec<u8>> {
        let mut plain = Vec::new();
        Open::new(sealed, secrets)?.read_to_end(&mut plain)?;
        Ok(plain)
    }

    #[test]
    fn what_is_sealed_opens_with_either_key_and_no_other() {
        let [one, two, other] = [1, 2, 3].map(|byte| Secret::from_bytes([byte; 32]));
        let recipients = [one.recipient().unwrap(), two.recipient().unwrap()];
        for length in [0, 1, PIECE - 1, PIECE, PIECE + 1, 3 * PIECE] {
            let plain: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let sealed = seal(&plain, &recipients);
            assert!(open(&sealed, std::slice::from_ref(&one)).unwrap() == plain, "{length}");
            assert!(open(&sealed, &[other.clone(), two.clone()]).unwrap() == plain, "{length}");
            let refused = open(&sealed, std::slice::from_ref(&other)).unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::PermissionDenied);
        }
    }

    #[test]
    fn a_damaged_byte_a_lost_end_and_an_added_one_are_noticed() {
        let key = Secret::from_bytes([7; 32]);
        let sealed = seal(&vec![5; PIECE + 100], &[key.recipient().unwrap()]);
        for at in [0, 30, 60, 100, 180, 230, 5_000, PIECE + 250, sealed.len() - 1] {
            let mut bent = sealed.clone();
            bent[at] ^= 1;
            assert!(open(&bent, std::slice::from_ref(&key)).is_err(), "byte {at}");
        }
        // Truncate at a chunk boundary too.
        let border = sealed.len() - 100 - TAG;
        for length in [0, 10, 150, border, border + 1, sealed.len() - 1] {
            assert!(open(&sealed[..length], std::slice::from_ref(&key)).is_err(), "{length} bytes");
        }
        assert!(open(&[&sealed[..], b"x"].concat(), &[key]).is_err());
    }

    #[test]
    fn a_full_disk_is_an_error_and_nothing_worse() {
        struct Full(usize);
        impl Write for Full {
            fn write(&mut self, bytes: &[u8]) -> Result<usize> {
                self.0 =
                    self.0.checked_sub(bytes.len()).ok_or_else(|| Error::from(ErrorKind::StorageFull))?;
                Ok(bytes.len())
            }
            fn flush(&mut self) -> Result<()> {
                Ok(())
            }
        }
        let key = Secret::from_bytes([7; 32]).recipient().unwrap();
        let seal = Seal::new(Full(100_000), &[key]).unwrap();
        let mut packed = flate2::write::GzEncoder::new(seal, flate2::Compression::none());
        let written = packed.write_all(&vec![1; 5 * PIECE]);
        assert_eq!(written.unwrap_err().kind(), ErrorKind::StorageFull);
        drop(packed);
    }

    /// The key and file fixtures were created by age 1.1.1.
    #[test]
    fn age_itself_is_understood() {
        let key = Secret::read(include_str!("age/key.txt")).unwrap();
        let public = "age1a2ttgydthsz5y9eql2ldh43uvgd2elen3jlxrtlf22cgx8ntmejsrgef3t";
        assert_eq!(key.recipient().unwrap().text(), public);
        assert_eq!(Recipient::read(public), key.recipient().ok());
        assert!(include_str!("age/key.txt").contains(&key.text()));
        assert_eq!(open(include_bytes!("age/hello.age"), &[key]).unwrap(), b"hello, backup\n");
    }
}
