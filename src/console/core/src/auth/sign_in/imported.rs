//! Password hashes from Pandora FMS, which are replaced at their first use.
//!
//! What is special about such a hash is a prefix of it. Earlier versions cannot parse that and refuse the password, and
//! setting a new password removes it.

use super::hashing::{PasswordOrigin, argon2_matches, hash_password};
use crate::app::App;
use crate::http::error::ApiError;
use elpis_store::{Secret, User};
use md5::{Digest, Md5};

/// Precedes the Argon2 hash of an MD5 digest. The digest itself is too easy to reverse to be stored.
const MD5_PREFIX: &str = "md5:";
const BCRYPT_PREFIX: &str = "$2";
/// Each step doubles the time for which an attempt holds a hashing permit. PHP uses 10 or 12.
const MAX_BCRYPT_COST: u32 = 13;
/// bcrypt ignores the rest of a password.
const MAX_BCRYPT_BYTES: usize = 72;
/// The characters that Pandora FMS replaces with HTML 4 entities, each followed by the entity's name.
const ENTITIES: &str = "\
    \"quot &amp <lt >gt \u{a0}nbsp ¢cent £pound ¤curren ¥yen ¦brvbar §sect ¨uml ©copy ªordf «laquo ¬not \
    \u{ad}shy ®reg ¯macr ±plusmn ²sup2 ³sup3 ´acute µmicro ¶para ·middot ¸cedil ¹sup1 »raquo ¼frac14 ½frac12 \
    ¾frac34 ÀAgrave ÁAacute ÂAcirc ÃAtilde ÄAuml ÅAring ÆAElig ÇCcedil ÈEgrave ÉEacute ÊEcirc ËEuml ÌIgrave \
    ÍIacute ÎIcirc ÏIuml ÐETH ÑNtilde ÒOgrave ÓOacute ÔOcirc ÕOtilde ÖOuml ×times ØOslash ÙUgrave ÚUacute ÛUcirc \
    ÜUuml ÝYacute ÞTHORN ßszlig àagrave áaacute âacirc ãatilde äauml åaring æaelig çccedil èegrave éeacute \
    êecirc ëeuml ìigrave íiacute îicirc ïiuml ðeth ñntilde òograve óoacute ôocirc õotilde öouml ÷divide øoslash \
    ùugrave úuacute ûucirc üuuml ýyacute þthorn ÿyuml ŒOElig œoelig ŠScaron šscaron ŸYuml ƒfnof ˆcirc ˜tilde \
    ΑAlpha ΒBeta ΓGamma ΔDelta ΕEpsilon ΖZeta ΗEta ΘTheta ΙIota ΚKappa ΛLambda ΜMu ΝNu ΞXi ΟOmicron ΠPi ΡRho \
    ΣSigma ΤTau ΥUpsilon ΦPhi ΧChi ΨPsi ΩOmega αalpha βbeta γgamma δdelta εepsilon ζzeta ηeta θtheta ιiota \
    κkappa λlambda μmu νnu ξxi οomicron πpi ρrho ςsigmaf σsigma τtau υupsilon φphi χchi ψpsi ωomega ϑthetasym \
    ϒupsih ϖpiv \u{2002}ensp \u{2003}emsp \u{2009}thinsp \u{200c}zwnj \u{200d}zwj \u{200e}lrm \u{200f}rlm –ndash \
    —mdash ‘lsquo ’rsquo ‚sbquo “ldquo ”rdquo „bdquo †dagger ‡Dagger •bull …hellip ‰permil ′prime ″Prime ‹lsaquo \
    ›rsaquo ‾oline ⁄frasl ℑimage ℘weierp ℜreal ™trade ℵalefsym ←larr ↑uarr →rarr ↓darr ↔harr ↵crarr ⇐lArr ⇑uArr \
    ⇒rArr ⇓dArr ⇔hArr ∀forall ∂part ∃exist ∅empty ∇nabla ∈isin ∉notin ∋ni ∏prod ∑sum −minus ∗lowast √radic ∝prop \
    ∞infin ∠ang ∧and ∨or ∩cap ∪cup ∫int ∴there4 ∼sim ≅cong ≈asymp ≠ne ≡equiv ≤le ≥ge ⊂sub ⊃sup ⊄nsub ⊆sube ⊇supe \
    ⊕oplus ⊗otimes ⊥perp ⋅sdot ⌈lceil ⌉rceil ⌊lfloor ⌋rfloor \u{2329}lang \u{232a}rang ◊loz ♠spades ♣clubs \
    ♥hearts ♦diams";

/// What an imported password may be used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PasswordUse {
    /// Everything.
    Any,
    /// Choosing a new password.
    MustChange,
    /// Calling `api.php`.
    ScriptsOnly,
}

impl PasswordUse {
    fn prefix(self) -> &'static str {
        match self {
            PasswordUse::Any => "",
            PasswordUse::MustChange => "must-change:",
            PasswordUse::ScriptsOnly => "scripts-only:",
        }
    }

    /// Splits a stored password into its use and its hash.
    pub(super) fn split(stored: &str) -> (PasswordUse, &str) {
        [PasswordUse::MustChange, PasswordUse::ScriptsOnly]
            .into_iter()
            .find_map(|usage| Some((usage, stored.strip_prefix(usage.prefix())?)))
            .unwrap_or((PasswordUse::Any, stored))
    }
}

/// Converts a bcrypt hash or a hexadecimal MD5 digest to the form that is stored.
pub async fn import_hash(app: &App, hash: &str, usage: PasswordUse) -> Result<Secret, ApiError> {
    if hash.starts_with(BCRYPT_PREFIX) {
        return Ok(Secret::new(format!("{}{hash}", usage.prefix())));
    }
    let wrapped = hash_password(app, hash.to_ascii_lowercase(), PasswordOrigin::Chosen).await?;
    Ok(Secret::new(format!("{}{MD5_PREFIX}{}", usage.prefix(), wrapped.expose())))
}

pub(super) fn is_imported(hash: &str) -> bool {
    hash.starts_with(MD5_PREFIX) || hash.starts_with(BCRYPT_PREFIX)
}

/// Verifies a password against an imported hash. Pandora FMS's console hashes the encoded password, and its command line
/// the password itself.
pub(super) fn matches(password: &str, hash: &str) -> bool {
    let is_match = |text: &str| match hash.strip_prefix(MD5_PREFIX) {
        Some(wrapped) => argon2_matches(&hex::encode(Md5::digest(text.as_bytes())), wrapped),
        None => {
            hash.parse::<bcrypt::HashParts>().is_ok_and(|parts| parts.get_cost() <= MAX_BCRYPT_COST)
                && bcrypt::verify(text, hash).unwrap_or(false)
        }
    };
    let encoded = encode_entities(password);
    !password.is_empty() && (is_match(&encoded) || (encoded != password && is_match(password)))
}

/// Encodes text as Pandora FMS stores it.
pub fn encode_entities(text: &str) -> String {
    let encode_character = |c: char| match c {
        '\0'..=' ' | 'º' => format!("&#x{:02x};", u32::from(c)),
        '(' | ')' | '\\' | '°' => format!("&#{};", u32::from(c)),
        '\'' => "&#039;".to_owned(),
        _ if c.is_ascii_alphanumeric() => c.to_string(),
        _ => {
            let name = ENTITIES.split(' ').find_map(|entry| entry.strip_prefix(c));
            name.map_or_else(|| c.to_string(), |name| format!("&{name};"))
        }
    };
    let encoded: String = text.chars().map(encode_character).collect();
    encoded.replace("/*", "&#47;&#42;").replace("*/", "&#42;&#47;")
}

/// Replaces the account's hash, if it is an imported one, with an Argon2 hash of the verified password.
pub(super) async fn rehash(app: &App, account: &User, password: &str) -> Result<(), ApiError> {
    let (usage, hash) = PasswordUse::split(account.password.expose());
    // A typing error in the part that was not verified would become the password.
    let is_partial = hash.starts_with(BCRYPT_PREFIX) && encode_entities(password).len() >= MAX_BCRYPT_BYTES;
    if !is_imported(hash) || is_partial {
        return Ok(());
    }
    let hash = hash_password(app, password.to_owned(), PasswordOrigin::Chosen).await?;
    let hash = &Secret::new(format!("{}{}", usage.prefix(), hash.expose()));
    app.db
        .write(|store, writer| async move { store.replace_password_hash(&writer, account, hash).await })
        .await
}

#[cfg(test)]
mod tests {
    use super::super::hashing::{hash, password_matches};
    use super::*;

    #[test]
    fn encodes_like_the_source() {
        assert_eq!(encode_entities("año (1º)"), "a&ntilde;o&#x20;&#40;1&#xba;&#41;");
        assert_eq!(encode_entities("<\"&'\\°Ω\u{a0}"), "&lt;&quot;&amp;&#039;&#92;&#176;&Omega;&nbsp;");
        assert_eq!(encode_entities("/*a*/¿¡€ł/-*"), "&#47;&#42;a&#42;&#47;¿¡€ł/-*");
    }

    #[test]
    fn a_digest_or_an_empty_text_is_no_password() {
        let digest = |text: &str| hex::encode(Md5::digest(text.as_bytes()));
        let stored =
            |text: &str| format!("{MD5_PREFIX}{}", hash(&digest(text), PasswordOrigin::Chosen).unwrap());
        assert!(password_matches("a b", &stored("a b")));
        assert!(!password_matches(&digest("a b"), &stored("a b")));
        assert!(!password_matches("", &stored("")));
    }

    #[test]
    fn an_expensive_hash_is_not_computed() {
        let stored = bcrypt::hash("secret", 4).unwrap();
        assert!(password_matches("secret", &stored));
        assert!(!password_matches("secret", &stored.replace("$04$", "$31$")));
    }
}
