//! A minimal SSH server for replies that OpenSSH never sends. It performs the key exchange, and then the test
//! exchanges messages itself.

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::agreement::{PrivateKey, UnparsedPublicKey, X25519, agree};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const SERVER_ID: &str = "SSH-2.0-Scripted";
const KEXINIT: u8 = 20;
const NEWKEYS: u8 = 21;
const KEX_ECDH_REPLY: u8 = 31;
const BLOCK_BYTES: usize = 16;
const TAG_BYTES: usize = 16;

/// Encodes fields as SSH strings.
fn strings(fields: &[&[u8]]) -> Vec<u8> {
    fields.iter().flat_map(|field| [&(field.len() as u32).to_be_bytes()[..], *field].concat()).collect()
}

/// Encodes a message whose fields are all strings.
pub(crate) fn message(number: u8, fields: &[&[u8]]) -> Vec<u8> {
    [vec![number], strings(fields)].concat()
}

/// Encodes an unsigned big-endian number as an `mpint`.
fn mpint(number: &[u8]) -> Vec<u8> {
    let mut digits: Vec<u8> = number.iter().copied().skip_while(|byte| *byte == 0).collect();
    if digits[0] >= 0x80 {
        digits.insert(0, 0);
    }
    strings(&[&digits])
}

/// `aes128-gcm@openssh.com` for one direction.
struct Cipher {
    key: LessSafeKey,
    nonce: [u8; 12],
}

impl Cipher {
    fn next_nonce(&mut self) -> Nonce {
        let nonce = Nonce::assume_unique_for_key(self.nonce);
        let counter = u64::from_be_bytes(self.nonce[4..].try_into().unwrap());
        self.nonce[4..].copy_from_slice(&counter.wrapping_add(1).to_be_bytes());
        nonce
    }
}

pub(crate) struct ScriptedSshd {
    stream: BufReader<TcpStream>,
    incoming: Option<Cipher>,
    outgoing: Option<Cipher>,
}

impl ScriptedSshd {
    /// Performs a `curve25519-sha256` key exchange with a new host key.
    pub(crate) async fn exchange_keys(stream: TcpStream) -> ScriptedSshd {
        let mut server = ScriptedSshd { stream: BufReader::new(stream), incoming: None, outgoing: None };
        server.stream.write_all(format!("{SERVER_ID}\r\n").as_bytes()).await.unwrap();
        let mut client_id = String::new();
        server.stream.read_line(&mut client_id).await.unwrap();
        let (cipher, mac) = ("aes128-gcm@openssh.com", "hmac-sha2-256");
        let names = ["curve25519-sha256", "ssh-ed25519", cipher, cipher, mac, mac, "none", "none", "", ""];
        let offer = [vec![KEXINIT], vec![0; 16], strings(&names.map(str::as_bytes)), vec![0; 5]].concat();
        server.send(&[&offer]).await;
        let client_offer = server.receive().await;
        let client_public = server.receive().await.split_off(5);

        let private = PrivateKey::generate(&X25519).unwrap();
        let public = private.compute_public_key().unwrap().as_ref().to_vec();
        let peer = UnparsedPublicKey::new(&X25519, &client_public);
        let secret = agree(&private, peer, (), |secret| Ok(mpint(secret))).unwrap();
        let host_key = Ed25519KeyPair::generate().unwrap();
        let host_public = strings(&[b"ssh-ed25519", host_key.public_key().as_ref()]);
        let transcript = strings(&[
            client_id.trim_end().as_bytes(),
            SERVER_ID.as_bytes(),
            &client_offer,
            &offer,
            &host_public,
            &client_public,
            &public,
        ]);
        let hash = digest(&SHA256, &[transcript, secret.clone()].concat()).as_ref().to_vec();
        let signature = strings(&[b"ssh-ed25519", host_key.sign(&hash).as_ref()]);
        let reply = message(KEX_ECDH_REPLY, &[&host_public, &public, &signature]);
        server.send(&[&reply, &[NEWKEYS]]).await;
        assert_eq!(server.receive().await, [NEWKEYS]);

        let derive =
            |letter: u8| digest(&SHA256, &[&secret[..], &hash[..], &[letter][..], &hash[..]].concat());
        let cipher = |nonce: u8, key: u8| Cipher {
            key: LessSafeKey::new(UnboundKey::new(&AES_128_GCM, &derive(key).as_ref()[..16]).unwrap()),
            nonce: derive(nonce).as_ref()[..12].try_into().unwrap(),
        };
        (server.incoming, server.outgoing) = (Some(cipher(b'A', b'C')), Some(cipher(b'B', b'D')));
        server
    }

    /// Sends messages in one write.
    pub(crate) async fn send(&mut self, messages: &[&[u8]]) {
        let mut data: Vec<u8> = Vec::new();
        for message in messages {
            // With this cipher, the length field does not count towards the block size.
            let header_bytes = if self.outgoing.is_some() { 1 } else { 5 };
            let padding = 2 * BLOCK_BYTES - (header_bytes + message.len()) % BLOCK_BYTES;
            let mut packet = [vec![padding as u8], message.to_vec(), vec![0; padding]].concat();
            let length = (packet.len() as u32).to_be_bytes();
            if let Some(cipher) = &mut self.outgoing {
                let nonce = cipher.next_nonce();
                cipher.key.seal_in_place_append_tag(nonce, Aad::from(length), &mut packet).unwrap();
            }
            data.extend(length);
            data.extend(packet);
        }
        self.stream.write_all(&data).await.unwrap();
    }

    /// Returns the next message.
    pub(crate) async fn receive(&mut self) -> Vec<u8> {
        let length = self.stream.read_u32().await.unwrap();
        let mut packet = vec![0; length as usize + if self.incoming.is_some() { TAG_BYTES } else { 0 }];
        self.stream.read_exact(&mut packet).await.unwrap();
        if let Some(cipher) = &mut self.incoming {
            let nonce = cipher.next_nonce();
            cipher.key.open_in_place(nonce, Aad::from(length.to_be_bytes()), &mut packet).unwrap();
        }
        packet[1..length as usize - usize::from(packet[0])].to_vec()
    }
}
