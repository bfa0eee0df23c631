//! The `age` file format (age-encryption.org/v1) with X25519 keys. Using a standard format lets an operator
//! decrypt a backup without Elpis: `age -d -i KEYFILE data.age | gunzip | mbstream -x`.
//!
//! The cryptographic primitives come from aws-lc-rs, as everywhere else in Elpis. This crate only combines
//! them.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod bech32;

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::agreement::{PrivateKey, UnparsedPublicKey, X25519, agree};
use aws_lc_rs::{hmac, rand};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use std::fmt;
use std::io::{BufRead, Error, ErrorKind, Read, Result, Write};

const VERSION_LINE: &str = "age-encryption.org/v1";
const STANZA_TYPE: &str = "X25519";
const WRAP_LABEL: &[u8] = b"age-encryption.org/v1/X25519";
/// Plaintext bytes per chunk. Each chunk is followed by an authentication tag of `TAG_LEN` bytes.
const CHUNK_SIZE: usize = 64 * 1024;
const TAG_LEN: usize = 16;
/// Length of a full base64 line. A shorter line ends the stanza body.
const BASE64_LINE_LEN: usize = 64;
/// Maximum header size in bytes.
const MAX_HEADER_BYTES: usize = 16 * 1024;

/// A private key, which decrypts files encrypted for its [`Recipient`].
#[derive(Clone, PartialEq, Eq)]
pub struct SecretKey([u8; 32]);

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey(..)")
    }
}

/// A public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recipient([u8; 32]);

fn invalid_data(why: &str) -> Error {
    Error::new(ErrorKind::InvalidData, why.to_owned())
}

fn crypto_error<E>(_: E) -> Error {
    Error::other("cryptographic operation failed")
}

impl<W> fmt::Debug for Encryptor<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encryptor(..)")
    }
}

impl<R> fmt::Debug for Decryptor<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Decryptor(..)")
    }
}

impl SecretKey {
    /// Generates a random key.
    ///
    /// # Errors
    /// If the system's random number generator fails.
    pub fn random() -> Result<SecretKey> {
        Ok(SecretKey(random()?))
    }

    /// Creates a key from any 32 secret bytes.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> SecretKey {
        SecretKey(bytes)
    }

    /// Encodes the key as `AGE-SECRET-KEY-1…`.
    #[must_use]
    pub fn encode(&self) -> String {
        bech32::encode("age-secret-key-", &self.0).to_uppercase()
    }

    /// Parses the first key in `text`, skipping blank lines and `#` comments. Returns `None` if there is no
    /// valid key.
    #[must_use]
    pub fn parse(text: &str) -> Option<SecretKey> {
        let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        bech32::decode("age-secret-key-", &lines.next()?.to_lowercase()).map(SecretKey)
    }

    /// Returns the public key.
    ///
    /// # Errors
    /// Only if the cryptography library rejects the key, which does not happen with X25519 keys.
    pub fn recipient(&self) -> Result<Recipient> {
        let public = self.private_key()?.compute_public_key().map_err(crypto_error)?;
        public.as_ref().try_into().map(Recipient).map_err(crypto_error)
    }

    fn private_key(&self) -> Result<PrivateKey> {
        PrivateKey::from_private_key(&X25519, &self.0).map_err(crypto_error)
    }

    /// Derives the key that wraps the file key from the X25519 shared secret.
    fn wrapping_key(&self, other: &[u8; 32], share: &[u8; 32], recipient: &Recipient) -> Result<[u8; 32]> {
        let salt = [*share, recipient.0].concat();
        let public = UnparsedPublicKey::new(&X25519, other);
        agree(&self.private_key()?, public, invalid_data("the header contains an invalid key"), |agreed| {
            Ok(derive(agreed, &salt, WRAP_LABEL))
        })
    }
}

impl Recipient {
    /// Encodes the key as `age1…`.
    #[must_use]
    pub fn encode(&self) -> String {
        bech32::encode("age", &self.0)
    }

    /// Parses a public key. Returns `None` if it is invalid.
    #[must_use]
    pub fn parse(text: &str) -> Option<Recipient> {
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
    UnboundKey::new(&CHACHA20_POLY1305, key).map(LessSafeKey::new).map_err(crypto_error)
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
pub struct Encryptor<W> {
    to: W,
    key: LessSafeKey,
    number: u64,
    chunk: Vec<u8>,
}

impl<W: Write> Encryptor<W> {
    /// Writes the header, so that each of the recipients can decrypt the output.
    pub fn new(mut to: W, recipients: &[Recipient]) -> Result<Encryptor<W>> {
        let file_key: [u8; 16] = random()?;
        let mut header = format!("{VERSION_LINE}\n");
        for recipient in recipients {
            let ephemeral = SecretKey::random()?;
            let share = ephemeral.recipient()?.0;
            let mut wrapped = file_key.to_vec();
            cipher(&ephemeral.wrapping_key(&recipient.0, &share, recipient)?)?
                .seal_in_place_append_tag(nonce(0, false), Aad::empty(), &mut wrapped)
                .map_err(crypto_error)?;
            let (share, wrapped) = (BASE64.encode(share), BASE64.encode(wrapped));
            header.push_str(&format!("-> {STANZA_TYPE} {share}\n{wrapped}\n"));
        }
        header.push_str("---");
        let sum = BASE64.encode(mac(&derive(&file_key, &[], b"header"), &[header.as_bytes()]));
        let salt: [u8; 16] = random()?;
        to.write_all(format!("{header} {sum}\n").as_bytes())?;
        to.write_all(&salt)?;
        let key = cipher(&derive(&file_key, &salt, b"payload"))?;
        Ok(Encryptor { to, key, number: 0, chunk: Vec::with_capacity(CHUNK_SIZE + TAG_LEN) })
    }

    fn write_chunk(&mut self, last: bool) -> Result<()> {
        let nonce = nonce(self.number, last);
        self.key.seal_in_place_append_tag(nonce, Aad::empty(), &mut self.chunk).map_err(crypto_error)?;
        let written = self.to.write_all(&self.chunk);
        // Advance even after an error, because the compressor may write again when it is dropped.
        self.number += 1;
        self.chunk.clear();
        written
    }

    /// Writes the final chunk and returns the inner writer.
    pub fn finish(mut self) -> Result<W> {
        self.write_chunk(true)?;
        Ok(self.to)
    }
}

impl<W: Write> Write for Encryptor<W> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        // Keep a full chunk buffered until more data arrives. Only then is it known not to be the final
        // chunk.
        if self.chunk.len() == CHUNK_SIZE && !bytes.is_empty() {
            self.write_chunk(false)?;
        }
        let count = bytes.len().min(CHUNK_SIZE - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> Result<()> {
        self.to.flush()
    }
}

/// A decrypting reader. It authenticates each chunk before returning any of its bytes, and detects
/// truncation.
pub struct Decryptor<R> {
    from: R,
    key: LessSafeKey,
    number: u64,
    plaintext: Vec<u8>,
    offset: usize,
    /// The first byte of the next chunk.
    lookahead: Option<u8>,
    ended: bool,
}

impl<R: BufRead> Decryptor<R> {
    /// Reads the header and prepares to decrypt the payload.
    ///
    /// # Errors
    /// `PermissionDenied` if none of the keys can decrypt the file.
    pub fn new(mut from: R, secrets: &[SecretKey]) -> Result<Decryptor<R>> {
        let file_key = read_header(&mut from, secrets)?;
        let mut salt = [0; 16];
        from.read_exact(&mut salt)?;
        let key = cipher(&derive(&file_key, &salt, b"payload"))?;
        let mut open = Decryptor {
            from,
            key,
            number: 0,
            plaintext: Vec::new(),
            offset: 0,
            lookahead: None,
            ended: false,
        };
        open.lookahead = open.read_byte()?;
        Ok(open)
    }

    fn read_byte(&mut self) -> Result<Option<u8>> {
        let mut byte = [0];
        Ok((self.from.by_ref().take(1).read(&mut byte)? == 1).then_some(byte[0]))
    }

    fn read_chunk(&mut self) -> Result<()> {
        let first = self.lookahead.take().ok_or_else(|| invalid_data("the file is truncated"))?;
        self.plaintext.clear();
        self.plaintext.push(first);
        self.from.by_ref().take((CHUNK_SIZE + TAG_LEN - 1) as u64).read_to_end(&mut self.plaintext)?;
        self.lookahead = self.read_byte()?;
        let last = self.lookahead.is_none();
        let decrypted = self.key.open_in_place(nonce(self.number, last), Aad::empty(), &mut self.plaintext);
        let length = decrypted.map_err(|_| invalid_data("the file is corrupt or truncated"))?.len();
        if length == 0 && self.number > 0 {
            return Err(invalid_data("the file's final chunk is empty"));
        }
        self.plaintext.truncate(length);
        (self.offset, self.ended, self.number) = (0, last, self.number + 1);
        Ok(())
    }
}

impl<R: BufRead> Read for Decryptor<R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        while self.offset == self.plaintext.len() && !self.ended {
            self.read_chunk()?;
        }
        let count = into.len().min(self.plaintext.len() - self.offset);
        into[..count].copy_from_slice(&self.plaintext[self.offset..self.offset + count]);
        self.offset += count;
        Ok(count)
    }
}

/// Reads the header and returns the file key, if one of `secrets` can unwrap it.
fn read_header(from: &mut impl BufRead, secrets: &[SecretKey]) -> Result<[u8; 16]> {
    let mut text = String::new();
    let mut line = |text: &mut String| -> Result<String> {
        let begin = text.len();
        from.by_ref().take((MAX_HEADER_BYTES - begin.min(MAX_HEADER_BYTES)) as u64).read_line(text)?;
        let line = text[begin..]
            .strip_suffix('\n')
            .ok_or_else(|| invalid_data("the header is truncated or too long"))?;
        Ok(line.to_owned())
    };
    if line(&mut text)? != VERSION_LINE {
        return Err(invalid_data("not an age file"));
    }
    let mut wrapped: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    let mut next = line(&mut text)?;
    let sum = loop {
        if let Some(sum) = next.strip_prefix("--- ") {
            break sum.to_owned();
        }
        let words: Vec<String> = next.split(' ').map(str::to_owned).collect();
        if words.first().is_none_or(|word| word != "->") {
            return Err(invalid_data("the header is corrupt"));
        }
        let mut body = String::new();
        loop {
            next = line(&mut text)?;
            body.push_str(&next);
            if next.len() < BASE64_LINE_LEN {
                break;
            }
        }
        if let [_, kind, share] = words.as_slice()
            && kind == STANZA_TYPE
        {
            let plain = |text: &str| BASE64.decode(text).map_err(|_| invalid_data("the header is corrupt"));
            wrapped.push((plain(share)?, plain(&body)?));
        }
        next = line(&mut text)?;
    };
    let signed = text.len() - sum.len() - 2;
    for secret in secrets {
        let recipient = secret.recipient()?;
        for (share, body) in &wrapped {
            let Ok(share) = <[u8; 32]>::try_from(share.as_slice()) else { continue };
            let key = cipher(&secret.wrapping_key(&share, &share, &recipient)?)?;
            let mut body = body.clone();
            let Ok(decrypted) = key.open_in_place(nonce(0, false), Aad::empty(), &mut body) else { continue };
            let file_key: [u8; 16] =
                (&*decrypted).try_into().map_err(|_| invalid_data("the header is corrupt"))?;
            let key = hmac::Key::new(hmac::HMAC_SHA256, &derive(&file_key, &[], b"header"));
            let sum = BASE64.decode(&sum).map_err(|_| invalid_data("the header is corrupt"))?;
            let same = hmac::verify(&key, &text.as_bytes()[..signed], &sum);
            return same.map(|()| file_key).map_err(|_| invalid_data("the header is corrupt"));
        }
    }
    Err(Error::new(ErrorKind::PermissionDenied, "the file was encrypted for different keys"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encrypt(plain: &[u8], recipients: &[Recipient]) -> Vec<u8> {
        let mut encrypt = Encryptor::new(Vec::new(), recipients).unwrap();
        for part in plain.chunks(10_000) {
            encrypt.write_all(part).unwrap();
        }
        encrypt.finish().unwrap()
    }

    fn decrypt(ciphertext: &[u8], secrets: &[SecretKey]) -> Result<Vec<u8>> {
        let mut plain = Vec::new();
        Decryptor::new(ciphertext, secrets)?.read_to_end(&mut plain)?;
        Ok(plain)
    }

    #[test]
    fn decrypts_with_any_recipient_key_and_no_other() {
        let [one, two, other] = [1, 2, 3].map(|byte| SecretKey::from_bytes([byte; 32]));
        let recipients = [one.recipient().unwrap(), two.recipient().unwrap()];
        for length in [0, 1, CHUNK_SIZE - 1, CHUNK_SIZE, CHUNK_SIZE + 1, 3 * CHUNK_SIZE] {
            let plain: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let ciphertext = encrypt(&plain, &recipients);
            assert!(decrypt(&ciphertext, std::slice::from_ref(&one)).unwrap() == plain, "{length}");
            assert!(decrypt(&ciphertext, &[other.clone(), two.clone()]).unwrap() == plain, "{length}");
            let error = decrypt(&ciphertext, std::slice::from_ref(&other)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::PermissionDenied);
        }
    }

    #[test]
    fn detects_corruption_truncation_and_trailing_data() {
        let key = SecretKey::from_bytes([7; 32]);
        let ciphertext = encrypt(&vec![5; CHUNK_SIZE + 100], &[key.recipient().unwrap()]);
        for at in [0, 30, 60, 100, 180, 230, 5_000, CHUNK_SIZE + 250, ciphertext.len() - 1] {
            let mut corrupted = ciphertext.clone();
            corrupted[at] ^= 1;
            assert!(decrypt(&corrupted, std::slice::from_ref(&key)).is_err(), "byte {at}");
        }
        // Truncate at a chunk boundary too.
        let boundary = ciphertext.len() - 100 - TAG_LEN;
        for length in [0, 10, 150, boundary, boundary + 1, ciphertext.len() - 1] {
            assert!(decrypt(&ciphertext[..length], std::slice::from_ref(&key)).is_err(), "{length} bytes");
        }
        assert!(decrypt(&[&ciphertext[..], b"x"].concat(), &[key]).is_err());
    }

    #[test]
    fn full_disk_returns_error_without_panicking() {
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
        let key = SecretKey::from_bytes([7; 32]).recipient().unwrap();
        let seal = Encryptor::new(Full(100_000), &[key]).unwrap();
        let mut packed = flate2::write::GzEncoder::new(seal, flate2::Compression::none());
        let written = packed.write_all(&vec![1; 5 * CHUNK_SIZE]);
        assert_eq!(written.unwrap_err().kind(), ErrorKind::StorageFull);
        drop(packed);
    }

    #[test]
    fn the_age_program_decrypts_our_files() {
        let key = SecretKey::parse(include_str!("testdata/key.txt")).unwrap();
        let recipients = [SecretKey::from_bytes([7; 32]), key].map(|key| key.recipient().unwrap());
        let file = tempfile::NamedTempFile::new().unwrap();
        for length in [0, 1, CHUNK_SIZE, CHUNK_SIZE + 1, 3 * CHUNK_SIZE] {
            let plain: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            std::fs::write(&file, encrypt(&plain, &recipients)).unwrap();
            let mut age = std::process::Command::new("../../../target/tools/age/usr/bin/age");
            let output = age
                .args(["-d", "-i", "src/testdata/key.txt"])
                .arg(file.path())
                .output()
                .expect("run `make setup`");
            assert!(
                output.status.success() && output.stdout == plain,
                "{length}: {}",
                String::from_utf8_lossy(&output.stderr)
            );
        }
    }

    /// The key and file fixtures were created by age 1.1.1.
    #[test]
    fn reads_keys_and_files_created_by_age() {
        let key = SecretKey::parse(include_str!("testdata/key.txt")).unwrap();
        let public = "age1a2ttgydthsz5y9eql2ldh43uvgd2elen3jlxrtlf22cgx8ntmejsrgef3t";
        assert_eq!(key.recipient().unwrap().encode(), public);
        assert_eq!(Recipient::parse(public), key.recipient().ok());
        assert!(include_str!("testdata/key.txt").contains(&key.encode()));
        assert_eq!(decrypt(include_bytes!("testdata/hello.age"), &[key]).unwrap(), b"hello, backup\n");
    }
}
