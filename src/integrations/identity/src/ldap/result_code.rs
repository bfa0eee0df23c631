//! Explanations of a server's result codes, for administrators.

use super::message::Outcome;

pub(super) const SUCCESS: u32 = 0;
pub(super) const SIZE_LIMIT_EXCEEDED: u32 = 4;
pub(super) const INVALID_CREDENTIALS: u32 = 49;
const MAX_QUOTED_CHARS: usize = 200;

/// The sub-codes with which Active Directory qualifies invalid credentials.
const SUB_CODES: [(&str, &str); 10] = [
    ("525", "the account does not exist"),
    ("52e", "the name or the password is wrong"),
    ("52f", "a restriction of the account, such as membership in Protected Users, forbids this sign-in"),
    ("530", "the account may not sign in at this time of day"),
    ("531", "the account may sign in only at certain workstations; add the domain controllers to them"),
    ("532", "the password has expired"),
    ("533", "the account is disabled"),
    ("701", "the account has expired"),
    ("773", "the password must be changed first"),
    ("775", "the account is locked out"),
];

impl Outcome {
    /// Returns whether a failed bind concerns the account, and not the server. Besides 49, servers use 19 for a
    /// lock-out, 48 for an entry without a password, and 50 or 53 for an inactive account.
    pub(super) fn is_account_refusal(&self) -> bool {
        matches!(self.code, 19 | 48 | INVALID_CREDENTIALS | 50 | 53)
    }

    /// Describes the result, with the remedy.
    pub fn explain(&self) -> String {
        let sub_code = SUB_CODES.iter().find(|(code, _)| self.text.contains(&format!("data {code},")));
        let meaning = match (self.code, sub_code) {
            (INVALID_CREDENTIALS, Some((code, meaning))) => {
                return format!("{meaning} (Active Directory code {code})");
            }
            (INVALID_CREDENTIALS, None) => "the name or the password is wrong",
            (1 | 50, _) => "the server denied access; check the service account and its permissions",
            (3 | SIZE_LIMIT_EXCEEDED | 11, _) => "the search exceeded a limit of the server",
            (8 | 13, _) => "the server requires encryption; use ldaps:// or StartTLS",
            (10 | 32, _) => {
                "the server does not have this entry, or hides it from the service account; check the DN"
            }
            (34, _) => "the DN is invalid",
            (51 | 52, _) => "the server is busy or shutting down",
            _ => "the server refused the request",
        };
        let quoted: String = self.text.chars().filter(|c| !c.is_control()).take(MAX_QUOTED_CHARS).collect();
        match quoted.is_empty() {
            true => format!("{meaning} (LDAP code {})", self.code),
            false => format!("{meaning} (LDAP code {}: {quoted})", self.code),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_directory_sub_codes_are_explained() {
        let text =
            "80090308: LdapErr: DSID-0C09044E, comment: AcceptSecurityContext error, data 775, v4563\0";
        let explain = |code| Outcome { code, text: text.to_owned() }.explain();
        assert_eq!(explain(49), "the account is locked out (Active Directory code 775)");
        assert!(explain(80).ends_with("data 775, v4563)"));
    }
}
