//! The password policy.

use crate::common_passwords::{is_common, is_trivial};

/// Maximum length of a new password, in characters.
pub const MAX_PASSWORD_CHARS: u32 = 128;

/// The rules for the passwords of local users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordPolicy {
    /// Minimum length, in characters.
    pub min_length: u32,
    /// How many of the four classes a password must use: lower case, upper case, digits, others.
    pub character_classes: u32,
    /// Days after which a password expires; 0 = never.
    pub max_age_days: u32,
    /// Number of recent passwords, including the current one, that cannot be chosen again.
    pub history: u32,
    /// Whether common and trivial passwords are rejected.
    pub reject_common: bool,
}

impl Default for PasswordPolicy {
    /// Length matters most, so there are no composition or expiry rules.
    fn default() -> PasswordPolicy {
        PasswordPolicy {
            min_length: 12,
            character_classes: 1,
            max_age_days: 0,
            history: 0,
            reject_common: true,
        }
    }
}

const CLASSES: &str = "lower-case letters, upper-case letters, digits and other characters";

impl PasswordPolicy {
    /// Returns why `user` may not choose this password, if there is a reason. The history is checked separately, because
    /// that needs the stored hashes.
    pub fn violation(&self, password: &str, user: &str) -> Option<String> {
        let length = password.chars().count();
        let rule = if length < self.min_length as usize {
            format!("has {length} characters, but at least {} are required", self.min_length)
        } else if length > MAX_PASSWORD_CHARS as usize {
            format!("must not have more than {MAX_PASSWORD_CHARS} characters")
        } else if password.trim() != password {
            "must not begin or end with a space".to_owned()
        } else if password.to_lowercase().contains(&user.to_lowercase()) {
            "must not contain the user name".to_owned()
        } else if count_classes(password) < self.character_classes {
            format!("must contain at least {} of these: {CLASSES}", self.character_classes)
        } else if self.reject_common && is_trivial(password) {
            "is a repetition or a sequence, which is easy to guess. Use several unrelated words".to_owned()
        } else if self.reject_common && is_common(password) {
            "is based on a common password, which is easy to guess. Use several unrelated words".to_owned()
        } else {
            return None;
        };
        Some(format!("The new password {rule}."))
    }

    /// Returns whether a password that was set at `set_at` has expired. Times are Unix seconds.
    pub fn is_expired(&self, set_at: i64, now: i64) -> bool {
        self.max_age_days > 0 && now.saturating_sub(set_at) >= i64::from(self.max_age_days) * 86_400
    }

    /// Describes the rules for somebody who chooses a password.
    pub fn describe(&self) -> String {
        let mut text = format!("At least {} characters", self.min_length);
        if self.character_classes > 1 {
            text += &format!(", with at least {} of these: {CLASSES}", self.character_classes);
        }
        text.push('.');
        if self.reject_common {
            text += " Common passwords are rejected.";
        }
        if self.history > 1 {
            text += &format!(" Your last {} passwords cannot be used again.", self.history);
        }
        text
    }
}

fn count_classes(password: &str) -> u32 {
    let class = |c: char| match c {
        _ if c.is_lowercase() => 1,
        _ if c.is_uppercase() => 2,
        _ if c.is_numeric() => 4,
        _ => 8_u8,
    };
    password.chars().fold(0_u8, |classes, c| classes | class(c)).count_ones()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_outcomes(policy: &PasswordPolicy, cases: &[(&str, &str)]) {
        for (password, why) in cases {
            let error = policy.violation(password, "kim").unwrap_or_default();
            assert!(error.is_empty() == why.is_empty() && error.contains(why), "{password}: {error}");
        }
    }

    #[test]
    fn default_policy_rejects_short_common_and_trivial_passwords() {
        assert_outcomes(
            &PasswordPolicy::default(),
            &[
                ("short", "5 characters"),
                (&"xy-".repeat(43), "more than"),
                (" correct horse", "space"),
                ("this is Kim's own", "user name"),
                ("aaaaaaaaaaaa", "repetition"),
                ("aaaaaaaaaaa7", "repetition"),
                ("123456789012", "sequence"),
                ("Qwertyuiop123", "sequence"),
                ("passwordpassword", "repetition"),
                ("password1234", "common"),
                ("P@ssw0rd-2026!", "common"),
                ("pass word 12", "common"),
                ("We1come123456789", "common"),
                ("dragondragon1", "common"),
                ("Administrator1", "common"),
                ("correct-horse", ""),
                ("long enough for all", ""),
                ("dragon-83620174952", ""),
                ("830571946205", ""),
                ("größere Übung", ""),
            ],
        );
    }

    #[test]
    fn each_rule_can_be_changed() {
        let policy = PasswordPolicy {
            min_length: 8,
            character_classes: 3,
            reject_common: false,
            ..PasswordPolicy::default()
        };
        assert_outcomes(
            &policy,
            &[("Passw0rd", ""), ("Ärger-ß-ü", ""), ("passw0rd", "3 of"), ("Pa5s", "at least 8")],
        );
    }

    #[test]
    fn passwords_expire_only_with_a_maximum_age() {
        let policy = PasswordPolicy { max_age_days: 2, ..PasswordPolicy::default() };
        assert!(!policy.is_expired(100, 172_899) && policy.is_expired(100, 172_900));
        assert!(!PasswordPolicy::default().is_expired(0, i64::MAX));
    }
}
