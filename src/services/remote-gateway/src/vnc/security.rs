//! Selects a security type from those that a VNC server offers.

pub(super) const NONE: u32 = 1;
pub(super) const VNC_AUTH: u32 = 2;
pub(super) const VENCRYPT: u32 = 19;
const X509_NONE: u32 = 260;
const X509_VNC: u32 = 261;
const X509_PLAIN: u32 = 262;
/// The types with anonymous Diffie-Hellman, which rustls does not implement.
const ANONYMOUS_TLS: [u32; 4] = [18, 257, 258, 259];
const MAX_LISTED_TYPES: usize = 12;

/// How the client proves its identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Authentication {
    None,
    /// A challenge that is encrypted with the password.
    Password,
    /// A user name and password, which are sent as they are.
    Plain,
}

/// A security type that the gateway supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Security {
    pub(super) code: u32,
    pub(super) uses_tls: bool,
    pub(super) authentication: Authentication,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Preferences {
    /// The server has presented a certificate before, so a connection without one is a downgrade.
    pub(super) requires_tls: bool,
    /// The target has a user name, so the password may be sent as it is. Such a login always requires TLS: the first
    /// session then pins a key, which an impostor does not have.
    pub(super) has_user: bool,
    /// An earlier connection found no usable type within VeNCrypt.
    pub(super) skips_vencrypt: bool,
}

/// Selects the best type, or VeNCrypt subtype, in `offered`. Plain without TLS would expose the password, and is never
/// selected.
pub(super) fn select(offered: &[u32], preferences: Preferences) -> Option<Security> {
    let security = |code, uses_tls, authentication| Security { code, uses_tls, authentication };
    let mut ranking = [
        security(X509_NONE, true, Authentication::None),
        security(X509_VNC, true, Authentication::Password),
        security(X509_PLAIN, true, Authentication::Plain),
        security(NONE, false, Authentication::None),
        security(VNC_AUTH, false, Authentication::Password),
    ];
    if preferences.has_user {
        ranking.swap(1, 2);
    }
    let requires_tls = preferences.requires_tls || preferences.has_user;
    ranking.into_iter().find(|entry| offered.contains(&entry.code) && (entry.uses_tls || !requires_tls))
}

/// Completes the sentence "The server …" for an offer without a supported type.
pub(super) fn describe_unsupported(offered: &[u32]) -> String {
    let mut names: Vec<String> = Vec::new();
    for name in offered.iter().filter(|code| **code != VENCRYPT).map(|code| name(*code)) {
        if !names.contains(&name) && names.len() < MAX_LISTED_TYPES {
            names.push(name);
        }
    }
    let list = if names.is_empty() { "VeNCrypt without a subtype".to_owned() } else { names.join(", ") };
    let requirement = match offered.iter().any(|code| ANONYMOUS_TLS.contains(code)) {
        true => {
            "TLS needs a certificate on the server (TigerVNC: -SecurityTypes X509Vnc -X509Cert FILE -X509Key FILE)"
        }
        false => {
            "the gateway supports X509Vnc, X509Plain, X509None, VncAuth (the standard VNC password) and None"
        }
    };
    format!("offers only unsupported security types ({list}); {requirement}")
}

fn name(code: u32) -> String {
    let name = match code {
        5 | 6 | 13 | 129 | 130 | 133 => "RealVNC RSA-AES",
        16 => "Tight",
        17 | 113..=118 | 0xffff_fffa => "UltraVNC MS-Logon or plugin",
        18 => "anonymous TLS",
        20 | 263 | 264 => "SASL",
        30..=36 => "Apple Remote Desktop",
        256 => "Plain without TLS",
        257 => "TLSNone",
        258 => "TLSVnc",
        259 => "TLSPlain",
        _ => return format!("type {code}"),
    };
    name.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_with_a_certificate_is_preferred() {
        let code = |offered: &[u32], preferences| select(offered, preferences).map(|security| security.code);
        let default = Preferences::default();
        assert_eq!(code(&[NONE, VNC_AUTH, X509_PLAIN, X509_VNC], default), Some(X509_VNC));
        assert_eq!(
            code(&[X509_VNC, X509_PLAIN], Preferences { has_user: true, ..default }),
            Some(X509_PLAIN)
        );
        assert_eq!(code(&[258, VNC_AUTH], default), Some(VNC_AUTH));
        assert_eq!(code(&[256, 257, 258, 259, 30], default), None);
        assert_eq!(code(&[NONE, VNC_AUTH], Preferences { requires_tls: true, ..default }), None);
        assert_eq!(code(&[NONE, VNC_AUTH], Preferences { has_user: true, ..default }), None);
    }

    #[test]
    fn unsupported_types_are_named() {
        let text = describe_unsupported(&[30, 33, 99]);
        assert!(text.contains("(Apple Remote Desktop, type 99); the gateway supports"), "{text}");
        let text = describe_unsupported(&[VENCRYPT, 258]);
        assert!(text.contains("(TLSVnc); TLS needs a certificate"), "{text}");
    }
}
