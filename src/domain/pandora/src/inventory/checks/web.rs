//! Translates web checks. Elpis reads the same scripts.

use super::CheckDraft;

/// The type whose value is the status line, whatever the status is.
const STATUS_TYPE: u16 = 38;
/// The authentication methods in `tcp_port`.
const NTLM: i64 = 1;
const DIGEST: i64 = 2;

impl CheckDraft<'_> {
    pub(super) fn web(&mut self) -> Result<(), String> {
        self.timing("tries");
        let mut script = self.row.text("plugin_parameter").trim().to_owned();
        if script.contains("_address_") {
            self.item
                .differs("Its script contains the agent's current address. Edit it if that address changes.");
            if self.macros.expand("_address_")?.0.contains(':') {
                script = script.replace("://_address_", "://[_address_]");
            }
        }
        let lower_case = self.macros.expand(&script)?.0.to_lowercase();
        let has =
            |text: &str, token: &str| text.lines().any(|line| line.split_whitespace().next() == Some(token));
        let user_agent = crate::inventory::single_line(&self.row.text("plugin_user"), usize::MAX);
        if !user_agent.is_empty() && !has(&lower_case, "agent") {
            script += &format!("\nagent {user_agent}");
        }
        self.set("script", &script)?;
        if lower_case.contains("https://") {
            self.item.differs("It verifies the server's certificate. For a private authority, set ca; to accept any, set verify_tls to no.");
        }
        let tests_status = lower_case.split("task_begin").skip(1).any(|task| !has(task, "check_string"));
        if tests_status && self.draft.object.module_type.id() != STATUS_TYPE {
            self.item.differs("A task without check_string fails unless its status is 200 to 399. To accept others, add expect_status.");
        }
        match self.row.int("tcp_port") {
            NTLM => self.item.differs(
                "It cannot sign in with NTLM. Let the server accept Basic or Digest authentication.",
            ),
            DIGEST => self.set("auth_scheme", "digest")?,
            _ => {}
        }
        if !self.row.raw("snmp_oid").trim().is_empty() {
            self.copy("proxy", "snmp_oid")?;
            self.copy("proxy_user", "tcp_send")?;
            self.copy_secret("proxy_password", "tcp_rcv")?;
        }
        Ok(())
    }
}
