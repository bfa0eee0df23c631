//! Decides whether Windows permissions let any user change a file. Accounts are SIDs in text form.

pub const EVERYONE: &str = "S-1-1-0";
pub const ADMINISTRATORS: &str = "S-1-5-32-544";
const SYSTEM: &str = "S-1-5-18";
const TRUSTED_INSTALLER: &str = "S-1-5-80-956008885-3418522649-1831038044-1853292631-2271478464";

/// Groups that an ordinary user belongs to without an administrator's decision.
const PUBLIC_GROUPS: [(&str, &str); 8] = [
    (EVERYONE, "Everyone"),
    ("S-1-2-0", "LOCAL"),
    ("S-1-5-2", "NETWORK"),
    ("S-1-5-4", "INTERACTIVE"),
    ("S-1-5-7", "ANONYMOUS LOGON"),
    ("S-1-5-11", "Authenticated Users"),
    ("S-1-5-32-545", "Users"),
    ("S-1-5-32-546", "Guests"),
];

/// `WRITE_DAC`, `WRITE_OWNER` and `GENERIC_ALL`, which lead to every other right.
const TAKE_CONTROL: u32 = 0x4_0000 | 0x8_0000 | 0x1000_0000;
const GENERIC_WRITE: u32 = 0x4000_0000;
/// The right to write or append to a file.
pub const CHANGE_FILE: u32 = 0x2 | 0x4 | GENERIC_WRITE | TAKE_CONTROL;
/// The right to create files in a directory.
pub const ADD_FILES: u32 = 0x2 | GENERIC_WRITE | TAKE_CONTROL;
/// The right to delete any file in a directory.
pub const REMOVE_FILES: u32 = 0x40 | TAKE_CONTROL;

/// The owner of a file or directory, and the rights granted on it. Entries that deny access are left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permissions {
    pub owner: String,
    /// Each account with its access mask.
    pub grants: Vec<(String, u32)>,
}

impl Permissions {
    /// The SID and name of a group of all users that has one of these rights.
    pub fn public_group_with(&self, rights: u32) -> Option<(&str, &'static str)> {
        let accounts = self.grants.iter().filter(|(_, mask)| mask & rights != 0).map(|(sid, _)| sid);
        // An owner can always change the list.
        accounts.chain([&self.owner]).find_map(|sid| Some((sid.as_str(), public_group(sid)?)))
    }

    /// Whether any user can create or delete files in a directory with these permissions.
    pub fn is_public_dir(&self) -> bool {
        self.public_group_with(ADD_FILES | REMOVE_FILES).is_some()
    }

    /// Whether the owner is the system, the Administrators group or `user`.
    pub fn has_trusted_owner(&self, user: &str) -> bool {
        [SYSTEM, ADMINISTRATORS, TRUSTED_INSTALLER, user].contains(&self.owner.as_str())
    }
}

fn public_group(sid: &str) -> Option<&'static str> {
    let is_domain_users = sid.starts_with("S-1-5-21-") && sid.ends_with("-513");
    let known = PUBLIC_GROUPS.iter().find(|(known, _)| *known == sid).map(|(_, name)| *name);
    known.or(is_domain_users.then_some("Domain Users"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: u32 = 0x12_00a9;
    const MODIFY: u32 = 0x13_01bf;
    const FULL: u32 = 0x1f_01ff;

    fn granting(sid: &str, mask: u32) -> Permissions {
        Permissions { owner: ADMINISTRATORS.into(), grants: vec![(SYSTEM.into(), FULL), (sid.into(), mask)] }
    }

    #[test]
    fn finds_groups_of_all_users_that_may_write() {
        let writer = |sid, mask| granting(sid, mask).public_group_with(CHANGE_FILE).map(|(_, name)| name);
        assert_eq!(writer("S-1-5-11", MODIFY), Some("Authenticated Users"));
        assert_eq!(writer("S-1-5-21-1-2-3-513", FULL), Some("Domain Users"));
        assert_eq!(writer(EVERYONE, 0x4_0000), Some("Everyone"));
        assert_eq!(writer("S-1-5-32-545", READ), None);
        assert_eq!(writer("S-1-5-21-1-2-3-1513", FULL), None);
        let owned_by_all = Permissions { owner: EVERYONE.into(), grants: Vec::new() };
        assert!(owned_by_all.public_group_with(CHANGE_FILE).is_some());
    }

    #[test]
    fn users_may_add_files_to_program_data_but_not_replace_them() {
        let program_data = granting("S-1-5-32-545", READ | 0x116);
        assert!(program_data.public_group_with(ADD_FILES).is_some());
        assert_eq!(program_data.public_group_with(REMOVE_FILES), None);
        assert!(program_data.is_public_dir() && !granting("S-1-5-32-545", READ).is_public_dir());
    }

    #[test]
    fn another_user_is_not_a_trusted_owner() {
        let file = Permissions { owner: "S-1-5-21-1-2-3-1001".into(), grants: Vec::new() };
        assert!(file.has_trusted_owner("S-1-5-21-1-2-3-1001") && !file.has_trusted_owner(SYSTEM));
        assert!(granting(EVERYONE, READ).has_trusted_owner("S-1-5-21-1-2-3-1001"));
    }
}
