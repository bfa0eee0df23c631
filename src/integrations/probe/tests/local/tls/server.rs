//! HTTPS servers with irregular certificates and TLS settings.

use openssl::asn1::Asn1Time;
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{Ssl, SslContext, SslContextBuilder, SslMethod};
use openssl::x509::extension::{BasicConstraints, ExtendedKeyUsage, SubjectAlternativeName};
use openssl::x509::{X509, X509Name};
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener};

pub(super) const HOST: &str = "device.site.test";

pub(super) fn ec_key(curve: Nid) -> PKey<Private> {
    EcKey::generate(&EcGroup::from_curve_name(curve).unwrap()).unwrap().try_into().unwrap()
}

/// The description of a certificate.
#[derive(Clone)]
pub(super) struct Draft {
    /// Names that end in CA are authorities.
    pub(super) name: &'static str,
    /// Empty = none.
    pub(super) alternative: &'static str,
    /// The validity, counted from now.
    pub(super) days: (i64, i64),
    pub(super) key: PKey<Private>,
    pub(super) digest: MessageDigest,
    pub(super) is_version_1: bool,
    pub(super) is_for_client: bool,
}

pub(super) fn draft() -> Draft {
    let (key, digest) = (ec_key(Nid::X9_62_PRIME256V1), MessageDigest::sha256());
    Draft {
        name: HOST,
        alternative: HOST,
        days: (-9, 30),
        key,
        digest,
        is_version_1: false,
        is_for_client: false,
    }
}

pub(super) struct Identity {
    pub(super) certificate: X509,
    pub(super) key: PKey<Private>,
}

impl Draft {
    pub(super) fn sign(self, issuer: Option<&Identity>) -> Identity {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
        let (mut name, mut new) = (X509Name::builder().unwrap(), X509::builder().unwrap());
        name.append_entry_by_text("CN", self.name).unwrap();
        let name = name.build();
        new.set_subject_name(&name).unwrap();
        new.set_issuer_name(issuer.map_or(&*name, |issuer| issuer.certificate.subject_name())).unwrap();
        new.set_not_before(&Asn1Time::from_unix(now + self.days.0 * 86_400).unwrap()).unwrap();
        new.set_not_after(&Asn1Time::from_unix(now + self.days.1 * 86_400).unwrap()).unwrap();
        new.set_pubkey(&self.key).unwrap();
        if !self.is_version_1 {
            new.set_version(2).unwrap();
            let (context, mut names) = (new.x509v3_context(None, None), SubjectAlternativeName::new());
            let extension = match self.alternative {
                _ if self.name.ends_with("CA") => BasicConstraints::new().ca().build(),
                _ if self.is_for_client => ExtendedKeyUsage::new().client_auth().build(),
                "" => BasicConstraints::new().build(),
                name => names.dns(name).build(&context),
            };
            new.append_extension(extension.unwrap()).unwrap();
        }
        new.sign(issuer.map_or(&self.key, |issuer| &issuer.key), self.digest).unwrap();
        Identity { certificate: new.build(), key: self.key }
    }
}

pub(super) fn pem(identities: &[&Identity]) -> String {
    String::from_utf8(identities.iter().flat_map(|one| one.certificate.to_pem().unwrap()).collect()).unwrap()
}

/// Starts a server, and returns its port.
pub(super) fn serve(chain: &[&Identity], configure: impl FnOnce(&mut SslContextBuilder)) -> u16 {
    let mut context = SslContext::builder(SslMethod::tls_server()).unwrap();
    context.set_security_level(0);
    context.set_session_id_context(b"test").unwrap();
    context.set_certificate(&chain[0].certificate).unwrap();
    context.set_private_key(&chain[0].key).unwrap();
    chain[1..].iter().for_each(|one| context.add_extra_chain_cert(one.certificate.clone()).unwrap());
    configure(&mut context);
    let (context, listener) = (context.build(), TcpListener::bind("127.0.0.1:0").unwrap());
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for socket in listener.incoming().map(Result::unwrap) {
            socket.set_nodelay(true).unwrap();
            // Many handshakes are meant to fail, and a certificate check sends no request.
            if let Ok(mut stream) = Ssl::new(&context).unwrap().accept(&socket)
                && BufReader::new(&mut stream).lines().map_while(Result::ok).any(|line| line.is_empty())
            {
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").unwrap();
            }
            // Closing with unread data would reset the connection, and could discard an alert.
            socket
                .shutdown(Shutdown::Write)
                .and_then(|()| std::io::copy(&mut &socket, &mut std::io::sink()))
                .ok();
        }
    });
    port
}
