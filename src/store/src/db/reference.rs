//! References to objects by ID, where a name is expected.

/// Returns the ID in `id:12`.
pub fn parse_id_reference(reference: &str) -> Option<u32> {
    reference.strip_prefix("id:")?.parse().ok()
}
