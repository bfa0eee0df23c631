//! A/B root slots: which slot is running, which one an update writes, and how the outcome of a boot changes
//! the boot loader configuration. Performs no I/O.
//!
//! UEFI: systemd-boot picks the newest `elpis_VERSION[+LEFT[-TRIED]].efi` and counts boot attempts in the
//! file name. An entry without a counter is known to be good. An entry with no attempts left sorts last, and
//! a rollback uses this to demote a good version below an older one; such an entry has no attempts recorded.
//! BIOS: `iso/disk.cfg` does the same with the variables `good`, `try` and `left`.

use elpis_cluster::update::is_newer;
use std::collections::BTreeMap;

/// Number of boot attempts that a new version gets.
pub const MAX_BOOT_ATTEMPTS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot {
    A,
    B,
}

impl Slot {
    /// Returns the slot on the given partition, such as `/dev/vda3`.
    #[must_use]
    pub fn from_device(device: &str) -> Option<Slot> {
        match device.chars().last()? {
            '3' => Some(Slot::A),
            '4' => Some(Slot::B),
            _ => None,
        }
    }

    #[must_use]
    pub fn other(self) -> Slot {
        match self {
            Slot::A => Slot::B,
            Slot::B => Slot::A,
        }
    }

    /// Returns the partition number.
    #[must_use]
    pub fn number(self) -> u32 {
        match self {
            Slot::A => 3,
            Slot::B => 4,
        }
    }

    /// Returns the letter that the boot loaders use for the slot.
    #[must_use]
    pub fn letter(self) -> &'static str {
        match self {
            Slot::A => "a",
            Slot::B => "b",
        }
    }
}

/// Returns the UEFI entry file name for a version that is on trial or known to be good.
#[must_use]
pub fn entry_name(version: &str, on_trial: bool) -> String {
    if on_trial { format!("elpis_{version}+{MAX_BOOT_ATTEMPTS}.efi") } else { format!("elpis_{version}.efi") }
}

/// State of a version, as encoded in its entry file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EntryState {
    Good,
    /// Known to be good, but ordered after the other version.
    Demoted,
    /// On trial, with this many boot attempts left.
    OnTrial(u32),
}

fn parse_entry(name: &str) -> Option<(&str, EntryState)> {
    let stem = name.strip_prefix("elpis_")?.strip_suffix(".efi")?;
    let Some((version, count)) = stem.split_once('+') else { return Some((stem, EntryState::Good)) };
    let (left, tried) = count.split_once('-').unwrap_or((count, "0"));
    let (left, tried): (u32, u32) = (left.parse().ok()?, tried.parse().ok()?);
    // A trial only ends once all attempts are used. A demoted entry that is booted as a fallback also has its
    // attempts counted.
    let state =
        if left == 0 && tried < MAX_BOOT_ATTEMPTS { EntryState::Demoted } else { EntryState::OnTrial(left) };
    Some((version, state))
}

/// A change to the UEFI entry files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryChange {
    Rename { from: String, to: String },
    Remove(String),
}

/// Boot loader changes that follow from a successful boot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootChanges {
    pub changes: Vec<EntryChange>,
    /// New GRUB variables, or `None` to leave them unchanged.
    pub grub: Option<BTreeMap<String, String>>,
    /// The version that failed, so that this one was booted instead. A generic description if only the slot
    /// is known.
    pub failed_version: Option<String>,
}

/// Returns whether the running version is on trial, in which case the machine must reboot if it does not
/// become healthy.
#[must_use]
pub fn is_on_trial(entries: &[String], grub: &BTreeMap<String, String>, version: &str, slot: Slot) -> bool {
    let counted = |name: &String| matches!(parse_entry(name), Some((entry_version, EntryState::OnTrial(_))) if entry_version == version);
    entries.iter().any(counted) || grub.get("try").is_some_and(|tried| tried == slot.letter())
}

/// Returns the changes that mark the version running in this slot as good.
#[must_use]
pub fn mark_good(
    entries: &[String],
    grub: &BTreeMap<String, String>,
    version: &str,
    slot: Slot,
) -> BootChanges {
    let mut plan = BootChanges::default();
    for name in entries {
        match parse_entry(name) {
            Some((entry_version, EntryState::OnTrial(_) | EntryState::Demoted))
                if entry_version == version =>
            {
                plan.changes.push(EntryChange::Rename { from: name.clone(), to: entry_name(version, false) });
            }
            Some((entry_version, EntryState::OnTrial(0))) => {
                plan.failed_version = Some(entry_version.to_owned());
                plan.changes.push(EntryChange::Remove(name.clone()));
            }
            _ => {}
        }
    }
    let tried = grub.get("try").map(String::as_str).filter(|tried| !tried.is_empty());
    let trial_over = tried == Some(slot.letter()) || grub.get("left").is_some_and(|left| left == "0");
    // If another version failed under UEFI, GRUB must not try it either.
    if tried.is_some() && (trial_over || plan.failed_version.is_some()) {
        if tried != Some(slot.letter()) && plan.failed_version.is_none() {
            let failed = |name: &&String| matches!(parse_entry(name), Some((entry_version, EntryState::OnTrial(_))) if entry_version != version);
            let entry_version = entries.iter().find(failed).and_then(|name| parse_entry(name));
            plan.failed_version = Some(entry_version.map_or_else(
                || "the other version".to_owned(),
                |(entry_version, _)| entry_version.to_owned(),
            ));
            plan.changes.extend(entries.iter().filter(failed).map(|name| EntryChange::Remove(name.clone())));
        }
        plan.grub = Some(grub_env(slot, None));
    }
    plan
}

/// Boot loader changes that switch to the version in the other slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RollbackPlan {
    /// The version that boots next.
    pub version: String,
    /// UEFI entry file of that version, before the changes are applied.
    pub file: String,
    /// New GRUB variables, which control a BIOS boot. They must be written first.
    pub grub: BTreeMap<String, String>,
    /// Changes to apply in this order, so that a good version boots whenever the power fails.
    pub changes: Vec<EntryChange>,
}

/// Plans a rollback from `version`, which runs in this slot, to the previous version. The previous version is
/// put on trial like a new one.
///
/// # Errors
/// If the running version is not marked as good, the disk has no other version, or the other version is
/// already scheduled to boot.
pub fn plan_rollback(entries: &[String], version: &str, slot: Slot) -> Result<RollbackPlan, String> {
    let current_entry = entry_name(version, false);
    if !entries.contains(&current_entry) {
        return Err(format!(
            "version {version} is not confirmed as working yet, or another version is scheduled to \
             start: restart first (r)"
        ));
    }
    let mut others = entries
        .iter()
        .filter_map(|name| Some((name, parse_entry(name)?)))
        .filter(|(_, (entry_version, _))| *entry_version != version);
    let Some((file, (entry_version, state))) = others.next() else {
        return Err("there is no other version on this disk: an update (u) installs one".to_owned());
    };
    if let EntryState::OnTrial(_) = state {
        return Err(format!("version {entry_version} is already scheduled to start: restart (r)"));
    }
    let mut changes = Vec::new();
    if is_newer(version, entry_version) {
        changes.push(EntryChange::Rename { from: current_entry, to: format!("elpis_{version}+0.efi") });
    }
    changes.push(EntryChange::Rename { from: file.clone(), to: entry_name(entry_version, true) });
    let grub = grub_env(slot, Some(slot.other()));
    Ok(RollbackPlan { version: entry_version.to_owned(), file: file.clone(), grub, changes })
}

/// Returns the GRUB variables that mark `good` as the known good slot and `tried` as the slot to try first.
#[must_use]
pub fn grub_env(good: Slot, tried: Option<Slot>) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::from([("good".to_owned(), good.letter().to_owned())]);
    if let Some(tried) = tried {
        variables.insert("try".to_owned(), tried.letter().to_owned());
        variables.insert("left".to_owned(), MAX_BOOT_ATTEMPTS.to_string());
    }
    variables
}

/// Parses a GRUB environment block.
#[must_use]
pub fn parse_grub_env(text: &str) -> BTreeMap<String, String> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &[&str]) -> Vec<String> {
        list.iter().map(|name| (*name).to_owned()).collect()
    }

    fn grub(text: &str) -> BTreeMap<String, String> {
        parse_grub_env(&text.replace(' ', "\n"))
    }

    #[test]
    fn working_new_version_is_marked_good() {
        let (entries, vars) =
            (names(&["elpis_0.1.0.efi", "elpis_0.2.0+2-1.efi"]), grub("good=a try=b left=3"));
        assert!(is_on_trial(&entries, &vars, "0.2.0", Slot::B));
        let plan = mark_good(&entries, &vars, "0.2.0", Slot::B);
        let blessed =
            EntryChange::Rename { from: "elpis_0.2.0+2-1.efi".into(), to: "elpis_0.2.0.efi".into() };
        assert_eq!(
            plan,
            BootChanges { changes: vec![blessed], grub: Some(grub("good=b")), failed_version: None }
        );
    }

    #[test]
    fn failed_version_is_not_retried() {
        let entries = names(&["elpis_0.1.0.efi", "elpis_0.2.0+0-3.efi"]);
        let plan = mark_good(&entries, &grub("good=a try=b left=3"), "0.1.0", Slot::A);
        assert_eq!(plan.failed_version.as_deref(), Some("0.2.0"));
        assert_eq!(plan.changes, [EntryChange::Remove("elpis_0.2.0+0-3.efi".into())]);
        assert_eq!(plan.grub, Some(grub("good=a")), "GRUB must not retry it either");
        let entries = names(&["elpis_0.1.0.efi", "elpis_0.2.0+3.efi"]);
        let plan = mark_good(&entries, &grub("good=a try=b left=0"), "0.1.0", Slot::A);
        assert_eq!(plan.failed_version.as_deref(), Some("0.2.0"));
        assert_eq!(plan.changes, [EntryChange::Remove("elpis_0.2.0+3.efi".into())]);
        assert!(!is_on_trial(&entries, &grub("good=a try=b left=0"), "0.1.0", Slot::A));
    }

    #[test]
    fn normal_boot_and_boot_before_trial_change_nothing() {
        for (entries, vars) in [
            (names(&["elpis_0.1.0.efi"]), grub("good=a")),
            (names(&["elpis_0.1.0.efi", "elpis_0.2.0+3.efi"]), grub("good=a try=b left=3")),
            (names(&["other.efi", "elpis_0.0.9.efi", "elpis_x+y.efi"]), grub("")),
        ] {
            assert_eq!(mark_good(&entries, &vars, "0.1.0", Slot::A), BootChanges::default(), "{entries:?}");
            assert!(!is_on_trial(&entries, &vars, "0.1.0", Slot::A));
        }
    }

    #[test]
    fn rollback_is_persistent() {
        let entries = names(&["elpis_0.1.0.efi", "elpis_0.1.0.1.efi"]);
        let rename = |from: &str, to: &str| EntryChange::Rename { from: from.into(), to: to.into() };
        let rollback = plan_rollback(&entries, "0.1.0.1", Slot::B).unwrap_or_else(|why| panic!("{why}"));
        assert_eq!((rollback.version.as_str(), rollback.file.as_str()), ("0.1.0", "elpis_0.1.0.efi"));
        assert_eq!(rollback.grub, grub("good=b try=a left=3"));
        let demoted = rename("elpis_0.1.0.1.efi", "elpis_0.1.0.1+0.efi");
        assert_eq!(rollback.changes, [demoted, rename("elpis_0.1.0.efi", "elpis_0.1.0+3.efi")]);

        // The older version works: it is marked as good, and the newer one stays demoted.
        for (entries, vars) in [
            (names(&["elpis_0.1.0+2-1.efi", "elpis_0.1.0.1+0.efi"]), grub("good=b try=a left=3")),
            (names(&["elpis_0.1.0+3.efi", "elpis_0.1.0.1+0.efi"]), grub("good=b try=a left=2")),
        ] {
            assert!(is_on_trial(&entries, &vars, "0.1.0", Slot::A));
            let plan = mark_good(&entries, &vars, "0.1.0", Slot::A);
            let confirmed = rename(&entries[0], "elpis_0.1.0.efi");
            assert_eq!(
                plan,
                BootChanges { changes: vec![confirmed], grub: Some(grub("good=a")), failed_version: None }
            );
        }
        let after = names(&["elpis_0.1.0.efi", "elpis_0.1.0.1+0.efi"]);
        assert_eq!(mark_good(&after, &grub("good=a"), "0.1.0", Slot::A), BootChanges::default());
        assert!(!is_on_trial(&after, &grub("good=a"), "0.1.0", Slot::A));
        // Switching forward again works like an update.
        let rollback = plan_rollback(&after, "0.1.0", Slot::A).unwrap_or_else(|why| panic!("{why}"));
        assert_eq!(rollback.changes, [rename("elpis_0.1.0.1+0.efi", "elpis_0.1.0.1+3.efi")]);
    }

    #[test]
    fn failed_rollback_target_is_removed() {
        for (entries, vars) in [
            // The demoted entry was booted as the last resort, so its attempt was counted.
            (names(&["elpis_0.1.0+0-3.efi", "elpis_0.2.0+0-1.efi"]), grub("good=b try=a left=3")),
            (names(&["elpis_0.1.0+3.efi", "elpis_0.2.0+0.efi"]), grub("good=b try=a left=0")),
        ] {
            assert!(!is_on_trial(&entries, &vars, "0.2.0", Slot::B));
            let plan = mark_good(&entries, &vars, "0.2.0", Slot::B);
            assert_eq!(plan.failed_version.as_deref(), Some("0.1.0"));
            let confirmed = EntryChange::Rename { from: entries[1].clone(), to: "elpis_0.2.0.efi".into() };
            let mut changes = plan.changes.clone();
            changes.sort_by_key(|change| matches!(change, EntryChange::Remove(_)));
            assert_eq!(changes, [confirmed, EntryChange::Remove(entries[0].clone())]);
            assert_eq!(plan.grub, Some(grub("good=b")));
        }
    }

    #[test]
    fn rollback_requires_a_good_other_version() {
        for (list, expected) in [
            (&["elpis_0.2.0.efi"][..], "no other version"),
            (&["elpis_0.2.0+2-1.efi", "elpis_0.1.0.efi"], "not confirmed as working yet"),
            (&["elpis_0.2.0+0.efi", "elpis_0.1.0+3.efi"], "restart first"),
            (&["elpis_0.2.0.efi", "elpis_0.3.0+3.efi"], "already scheduled to start"),
            (&["elpis_0.2.0.efi", "new", "elpis_x+y.efi"], "no other version"),
        ] {
            let rollback = plan_rollback(&names(list), "0.2.0", Slot::B);
            assert!(rollback.as_ref().is_err_and(|text| text.contains(expected)), "{list:?}: {rollback:?}");
        }
    }

    #[test]
    fn maps_slots_and_entry_names() {
        assert_eq!(Slot::from_device("/dev/nvme0n1p4"), Some(Slot::B));
        assert_eq!(Slot::from_device("/dev/loop0"), None);
        assert_eq!((Slot::A.other(), Slot::B.number(), Slot::A.letter()), (Slot::B, 4, "a"));
        assert_eq!(entry_name("0.2.0", true), "elpis_0.2.0+3.efi");
        assert_eq!(parse_grub_env("# GRUB Environment Block\ngood=a\nleft=\n####"), grub("good=a left="));
    }
}
