//! The HTML entities in Pandora FMS's text.

/// Decodes named, decimal and hexadecimal entities once. An entity must end with a semicolon.
pub fn decode(text: &str) -> String {
    // Each part is decoded alone, so that a bare ampersand cannot hide the entity after it.
    let mut decoded = String::with_capacity(text.len());
    let mut start = 0;
    for end in text.match_indices('&').map(|(index, _)| index).chain([text.len()]) {
        html_escape::decode_html_entities_to_string(&text[start..end], &mut decoded);
        start = end;
    }
    decoded
}

/// Decodes a secret, which may be encoded several times. The flag says whether it was, in which case the result is a
/// guess: the secret itself may contain an entity.
pub fn decode_secret(text: &str) -> (String, bool) {
    const MAX_FURTHER_PASSES: usize = 8;
    let once = decode(text);
    let secret = (0..MAX_FURTHER_PASSES).fold(once.clone(), |secret, _| decode(&secret));
    let is_guess = secret != once;
    (secret, is_guess)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_are_decoded_once_and_only_with_a_semicolon() {
        assert_eq!(decode("Caf&eacute;&#x20;n&#xba;&#40;1&#41;&#x0d;&#x0a;"), "Café nº(1)\r\n");
        assert_eq!(decode("R&D&#x20;&amp;amp; ?a&copy=1 &nothing; &"), "R&D &amp; ?a&copy=1 &nothing; &");
    }

    #[test]
    fn secrets_are_decoded_until_stable() {
        assert_eq!(decode_secret("a&amp;amp;#40;b"), ("a(b".to_owned(), true));
        assert_eq!(decode_secret("a&amp;b"), ("a&b".to_owned(), false));
    }
}
