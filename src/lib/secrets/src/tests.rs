use super::*;

const LOCATION: Location<'static> = Location { table: "tgroup", column: "password", row: "7" };

#[test]
fn values_round_trip_within_the_documented_length() {
    let key = DataKey::generate().unwrap();
    for text in ["", "a", "public", "pässwört \0 $", &"x".repeat(5000)] {
        let stored = key.encrypt(LOCATION, text).unwrap();
        assert_eq!(key.decrypt(LOCATION, &stored).as_deref(), Ok(text));
        assert_eq!(key_id(&stored), Some(key.id()));
        assert!(stored.is_ascii() && stored.len() <= 64 + 4 * text.len() / 3, "{stored}");
        assert_ne!(key.encrypt(LOCATION, text).unwrap(), stored, "nonces must differ");
    }
    assert_eq!(key_id("public"), None);
}

#[test]
fn a_value_is_bound_to_its_key_table_column_and_row() {
    let key = DataKey::from_bytes([1; 32]);
    let stored = key.encrypt(LOCATION, "secret").unwrap();
    for other in [
        Location { table: "tuser", ..LOCATION },
        Location { column: "name", ..LOCATION },
        Location { row: "8", ..LOCATION },
    ] {
        assert_eq!(key.decrypt(other, &stored), Err(SecretError::InvalidValue), "{other:?}");
    }
    assert_eq!(DataKey::from_bytes([2; 32]).decrypt(LOCATION, &stored), Err(SecretError::InvalidValue));
    for length in 0..stored.len() {
        assert!(key.decrypt(LOCATION, &stored[..length]).is_err(), "{length}");
    }
}

/// The value was computed independently, with Python's `cryptography` package.
#[test]
fn stored_format_is_stable() {
    let key = DataKey::from_bytes([1; 32]);
    assert_eq!(
        key.decrypt(LOCATION, "$elpis1$aa55274f5da5d9e0$AAECAwQFBgcICQoLyMP2VEWKEbzzM6OJTSEKy8Jys6uchQ")
            .as_deref(),
        Ok("secret")
    );
}

#[test]
fn keys_are_unwrapped_only_by_their_wrapping_key() {
    let (key, cluster) = (DataKey::generate().unwrap(), WrappingKey::from_bytes([3; 32]));
    let wrapped = key.wrap(&cluster).unwrap();
    assert_eq!(wrapped.len(), 80);
    assert_eq!(DataKey::from_wrapped(&wrapped, &cluster), Ok(key.clone()));
    let other_cluster = WrappingKey::from_bytes([4; 32]);
    assert_eq!(DataKey::from_wrapped(&wrapped, &other_cluster), Err(SecretError::InvalidWrappedKey));

    let (operator, stranger) = (SecretKey::random().unwrap(), SecretKey::random().unwrap());
    let wrapped = key.wrap_for_backup(&operator.recipient().unwrap()).unwrap();
    assert_eq!(DataKey::from_backup(&wrapped, &[stranger.clone(), operator]), Ok(key));
    assert_eq!(DataKey::from_backup(&wrapped, &[stranger]), Err(SecretError::InvalidWrappedKey));
    assert_eq!(DataKey::from_backup("", &[]), Err(SecretError::InvalidWrappedKey));
}

#[test]
fn debug_output_omits_keys() {
    let text = format!("{:?} {:?}", DataKey::from_bytes([201; 32]), WrappingKey::from_bytes([201; 32]));
    assert!(!text.contains("201,"), "{text}");
}
