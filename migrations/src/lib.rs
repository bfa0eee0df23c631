//! The schema migrations of the main and the history database, which the store applies.
//!
//! To add one, create the next numbered file in `main` or `history`. Its statements must be idempotent, because an
//! interrupted migration is repeated. A released migration is never changed.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

/// A migration's version, description and SQL. Versions are consecutive and start at 1.
pub type Migration = (i64, &'static str, &'static str);

/// The migrations of the main database, oldest first.
pub static MAIN: &[Migration] = include!(concat!(env!("OUT_DIR"), "/main.rs"));

/// The migrations of a history database, oldest first.
pub static HISTORY: &[Migration] = include!(concat!(env!("OUT_DIR"), "/history.rs"));

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::digest::{SHA256, digest};

    /// The first bytes of the SHA-256 of each released migration file. Add a line for each new file, and
    /// never change one: a database that has applied a file rejects a different file with the same version.
    const RELEASED: &[(i64, &str)] = &[
        (1, "0f7d95e052c7db29c083d973"),
        (2, "fa07f5dc3c151dbdbd92a0db"),
        (3, "4b08b0f1e396ceffccd70510"),
        (4, "66190434eb48a11ea468e54e"),
        (5, "6fb89ae7ae58acdd19a2bab9"),
        (6, "fc316b95655bccecc0c7fc92"),
        (7, "751a88265d2132b2dc6eb0f7"),
        (8, "2f3533b8f7d3df5244f4c5ad"),
        (9, "d7ebd4f9e408cfee9bacc4b8"),
        (10, "212a0679f92e65a1a5631eaa"),
        (11, "83abce78980bf69cc6cdeaaf"),
        (12, "de2251de596e425a15c64d38"),
        (13, "a0c6c3929b9968c58a756fa1"),
        (14, "eef7bbc2c111e1ed4ff8c4e3"),
        (15, "b4c8f0d565e4f86b082314af"),
        (16, "ee7174823b987f59ac3f1cbc"),
        (17, "09a34124ce5bde7d355f4309"),
        (18, "70be55ded5628fb7846adb04"),
        (19, "4e6a35645aee6ed486619f3d"),
        (20, "aadc394dd67e9999a27e3ad1"),
        (21, "5ecc63f767819fc5fba8382b"),
        (22, "bef5db01efb0e38be6978e14"),
        (23, "91d90dd94bdcc268a6b2168a"),
        (24, "2e60c68c12d14e33a6943798"),
        (25, "818c8958e6b81613237d1693"),
        (26, "ff0780c54c4a7c90f7450ddb"),
        (27, "a52b1622087be572fbdecbb0"),
        (28, "5e76e9d66a7c502abf6860b0"),
        (29, "94e0b6e21d8fadb93ba0b564"),
        (30, "f394ffb3dfcec0f3fd8de9c8"),
        (31, "56ff0e1fe40770873704c50e"),
        (32, "72f97ab8f3d013d07f346355"),
        (33, "701282270f2684bc594222cd"),
        (34, "53fb96290ff7fcf734ac1f17"),
        (35, "b4280c462b2b75df3120e2c3"),
        (36, "e2027e035077a4895b6c9242"),
        (37, "941fa2215f5da17f6d7ae246"),
        (38, "591995604732ab3d0ed33cb2"),
        (39, "b26b365bca78ea8b86ed130f"),
        (40, "8df6860a671351835f49e766"),
        (41, "79b358a406285f5ca4b18b99"),
        (42, "765351b9555463d99ff8bd4b"),
        (43, "c5bceb984e5b0246964420fc"),
        (44, "5cd06fb4ee6c6b8b970db2de"),
        (45, "4d2eea2e5a21d3ca43d7c0e2"),
        (46, "38ef342214e44ea737a88e8d"),
        (47, "b68b9164f1ce13b18b6c2828"),
        (48, "a3326a0343b2c0c3e9dd7cf4"),
        (49, "7cd3678e660d5c7c264d478b"),
        (50, "e099c3dd2794d4073b32e54a"),
        (51, "977c86194b52d33be24184d7"),
        (52, "6b2eb0c3e640d245fff0fbdf"),
        (53, "4fb252b2c8b1eb19688ce9eb"),
        (54, "bf3391b62f024972a403e3d0"),
        (55, "035e4b19ccc9db885cbeb2c2"),
        (56, "5ca5653996d40553b0badc15"),
        (57, "5259ce7a02cadf31c53436e6"),
        (58, "70eb4aec080bceb6f121bcd9"),
        (59, "049330b74000fbb7ffc7874a"),
        (60, "8e6b5791ae26970efe5ba511"),
        (61, "9a928616b92e10eb4157328a"),
        (62, "e0cf5462c194994a28abcd3d"),
        (63, "3ed33913ba13b317415e35f4"),
        (64, "415039140b56cf8f429debf2"),
        (65, "23eb4991029a0717ff115ce1"),
        (66, "03e175b2a95a3305427e2a30"),
        (67, "56e7a5987a55a5486462ca14"),
        (68, "efa944f5aaae111c7d87c0d5"),
        (69, "688dd206898fdf312bd637a0"),
        (70, "bb828f5141c351fe2044884e"),
        (71, "a326f0d5a6fc1f4b3e818c29"),
        (72, "735022c65f182c3febb3e928"),
        (73, "e1d87ef4a7549685cba6e5da"),
        (74, "80e51cbb64f890deafd80f36"),
        (75, "96d94cce9f392702ff96100c"),
        (76, "7da6d81f3cc103987b21d8e7"),
    ];

    /// Like `RELEASED`, for the history database.
    const RELEASED_HISTORY: &[(i64, &str)] =
        &[(1, "aee06993f00ccc39a8f8bdc1"), (2, "3bedabb0e4393d7dc007bced")];

    #[test]
    fn released_migrations_are_unchanged() {
        let hex = |bytes: &[u8]| bytes[..12].iter().map(|b| format!("{b:02x}")).collect::<String>();
        for (list, released, folder) in [(MAIN, RELEASED, "main"), (HISTORY, RELEASED_HISTORY, "history")] {
            let actual: Vec<(i64, String)> =
                list.iter().map(|(n, _, sql)| (*n, hex(digest(&SHA256, sql.as_bytes()).as_ref()))).collect();
            let released: Vec<(i64, String)> =
                released.iter().map(|(n, sum)| (*n, (*sum).to_owned())).collect();
            assert_eq!(
                actual, released,
                "released migrations must not change; add a new file to migrations/{folder} instead"
            );
        }
    }
}
