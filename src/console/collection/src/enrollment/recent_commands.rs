//! The install commands that were recently created on a page. The database has only a digest of each token, so the
//! page that waits for the agent takes the command from this node's memory.

use elpis_api::enrollment::CreatedEnrollmentToken;
use parking_lot::Mutex;
use std::collections::VecDeque;

const MAX_COMMANDS: usize = 100;
/// How long a command is shown, in seconds.
const LIFETIME_S: i64 = 15 * 60;

/// Each command with its creator and its time of creation, oldest first.
#[derive(Default)]
pub(crate) struct RecentCommands(Mutex<VecDeque<(String, i64, CreatedEnrollmentToken)>>);

impl RecentCommands {
    pub(crate) fn add(&self, user: &str, created: CreatedEnrollmentToken, now: i64) {
        let mut commands = self.0.lock();
        if commands.len() >= MAX_COMMANDS {
            commands.pop_front();
        }
        commands.push_back((user.to_owned(), now, created));
    }

    /// Returns a token's command, but only to the user who created it.
    pub(crate) fn get(&self, user: &str, id: u32, now: i64) -> Option<CreatedEnrollmentToken> {
        let mut commands = self.0.lock();
        commands.retain(|(_, created_at, _)| now - created_at < LIFETIME_S);
        let found = commands.iter().rfind(|(creator, _, created)| creator == user && created.id == id);
        found.map(|(_, _, created)| created.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_a_command_only_to_its_creator_and_only_briefly() {
        let recent = RecentCommands::default();
        recent.add("kim", CreatedEnrollmentToken { id: 1, ..CreatedEnrollmentToken::default() }, 0);
        let lookups = [("kim", 1, 1), ("sam", 1, 1), ("kim", 2, 1), ("kim", 1, LIFETIME_S)];
        assert_eq!(
            lookups.map(|(user, id, now)| recent.get(user, id, now).is_some()),
            [true, false, false, false]
        );
    }
}
