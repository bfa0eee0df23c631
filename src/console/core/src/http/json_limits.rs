//! Limits on the structure of a JSON document, checked before it is parsed. A parsed object occupies at least 600
//! bytes, so a limit on the text's size alone would allow a tree 80 times as large.

/// Maximum nesting of objects and lists.
const MAX_DEPTH: usize = 32;

/// The most that a document may contain.
#[derive(Clone, Copy, Debug)]
pub struct JsonLimits {
    objects: usize,
    values: usize,
}

impl JsonLimits {
    /// For an ordinary request. The largest ones have 5,000 checks or 10,000 IDs.
    pub(crate) const REQUEST: JsonLimits = JsonLimits { objects: 20_000, values: 100_000 };
    /// For a configuration file, which may be a complete export.
    pub const CONFIGURATION: JsonLimits = JsonLimits { objects: 120_000, values: 500_000 };

    /// Returns which limit the text exceeds. It does not validate the syntax, and allocates nothing.
    pub fn check(self, text: &[u8]) -> Result<(), String> {
        let (mut objects, mut values, mut depth) = (0_usize, 0_usize, 0_usize);
        let (mut is_in_string, mut is_escaped) = (false, false);
        for &byte in text {
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' if is_in_string => is_escaped = true,
                b'"' => is_in_string = !is_in_string,
                _ if is_in_string => {}
                b'{' | b'[' => {
                    objects += usize::from(byte == b'{');
                    values += 1;
                    depth += 1;
                    if depth > MAX_DEPTH {
                        return Err(format!("more than {MAX_DEPTH} levels of nesting"));
                    }
                }
                b'}' | b']' => depth = depth.saturating_sub(1),
                b',' => values += 1,
                _ => {}
            }
        }
        match (objects > self.objects, values > self.values) {
            (true, _) => Err(format!("more than {} objects", self.objects)),
            (_, true) => Err(format!("more than {} values", self.values)),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_structure_but_not_text() {
        let check = |text: &str| JsonLimits { objects: 2, values: 5 }.check(text.as_bytes());
        assert_eq!(check(r#"{"a": "{{{,,,,,,\"{{{", "b\\": [1, {"c": 2}]}"#), Ok(()));
        assert_eq!(check(r#"["\\", {}, {}, {}]"#), Err("more than 2 objects".to_owned()));
        assert_eq!(check("[1,2,3,4,5,6]"), Err("more than 5 values".to_owned()));
        assert_eq!(check(&"[".repeat(33)), Err("more than 32 levels of nesting".to_owned()));
    }
}
