//! Distinguished names (RFC 4514). Performs no I/O.

/// Splits a DN into its attribute names and unescaped values, in lower case.
fn components(dn: &str) -> Option<Vec<(String, String)>> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), dn.bytes());
    let hex_digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    while let Some(byte) = bytes.next() {
        match byte {
            b',' => parts.push(std::mem::take(&mut part)),
            b'\\' => {
                let escaped = bytes.next()?;
                part.push(match hex_digit(escaped) {
                    Some(high) => high * 16 + hex_digit(bytes.next()?)?,
                    None => escaped,
                });
            }
            _ => part.push(byte),
        }
    }
    parts.push(part);
    let split = |part: Vec<u8>| {
        let text = String::from_utf8(part).ok()?.to_lowercase();
        let (name, value) = text.split_once('=')?;
        is_attribute_name(name.trim()).then(|| (name.trim().to_owned(), value.trim().to_owned()))
    };
    parts.into_iter().map(split).collect()
}

pub(super) fn is_attribute_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
}

/// Returns a form of a DN that does not depend on case, on spaces around its separators or on how it is escaped.
/// Returns `None` if the text is not a DN.
pub fn normalize_dn(dn: &str) -> Option<String> {
    let format = |(name, value): &(String, String)| format!("{name}={}", ldap3::dn_escape(value));
    Some(components(dn)?.iter().map(format).collect::<Vec<_>>().join(","))
}

/// Returns whether a DN is the root of a domain, such as `dc=example,dc=org`.
pub(super) fn is_domain(dn: &str) -> bool {
    components(dn).is_some_and(|components| components.iter().all(|(name, _)| name == "dc"))
}

/// Returns the labels of the DNS domain with which a DN ends, such as `example` and `org` for
/// `ou=people,dc=example,dc=org`.
pub(super) fn domain_labels(dn: &str) -> Vec<String> {
    let components = components(dn).unwrap_or_default();
    let start = components.iter().rposition(|(name, _)| name != "dc").map_or(0, |last| last + 1);
    components.into_iter().skip(start).map(|(_, label)| label).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_name_are_equal() {
        let expected = normalize_dn(r"cn=ops\2C münchen,dc=example").unwrap();
        for dn in [r"CN=Ops\, München, DC=Example", r"cn = ops\2c m\C3\BCnchen,dc=example"] {
            assert_eq!(normalize_dn(dn).unwrap(), expected);
        }
        assert_ne!(normalize_dn(r"cn=a\,ou=b,dc=c"), normalize_dn("cn=a,ou=b,dc=c"));
        for text in ["", "admins", "cn=a,", r"cn=a\", r"cn=\2x"] {
            assert_eq!(normalize_dn(text), None, "{text}");
        }
        assert_eq!(domain_labels("OU=People,DC=Example,DC=org"), ["example", "org"]);
        assert!(domain_labels("dc=a,o=example").is_empty());
    }
}
