//! Downsampling settings, stored in `tconfig`.

use crate::batch::Stop;
use crate::command::{Act, Applied, Command, Touched};
use crate::pool::run;
use crate::statements::statements;
use crate::{Store, StoreError};
use sqlx::mysql::MySqlConnection;

/// Maximum number of days: a hundred years.
const LONGEST: u32 = 36_500;
/// Maximum step, in hours. Graphs show a module as having no data when it has no sample for more than a day.
const WIDEST: u32 = 24;

/// Reads the settings. The worker uses this statement too.
pub(crate) const CHOSEN: &str = "SELECT token, value FROM tconfig WHERE token IN ('days_compact', 'step_compact', 'days_purge', \
    'history_db_enabled', 'history_db_paused', 'history_db_hold_numbers')";

statements! {
    CHOOSE = "INSERT INTO tconfig (token, value) VALUES ('days_compact', ?), ('step_compact', ?) \
        ON DUPLICATE KEY UPDATE value=VALUES(value)";
}

/// The downsampling settings, and the other settings that affect downsampling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// The age in days at which numeric samples are downsampled (`days_compact`); 0 = never.
    pub days: u32,
    /// The step in hours: the interval that is reduced to a few rows (`step_compact`).
    pub step_h: u32,
    /// The retention of numeric samples, in days; 0 = forever.
    pub(super) kept: u32,
    /// Whether numeric samples are archived to a history database.
    pub(super) move_away: bool,
    /// Samples before this Unix time are under the retention hold and stay unchanged.
    pub(super) held_before: i64,
}

impl Default for Compaction {
    fn default() -> Self {
        Compaction {
            days: 0,
            step_h: 1,
            kept: crate::KeepDays::default().samples,
            move_away: false,
            held_before: 0,
        }
    }
}

/// The reason why no samples are downsampled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionOff {
    /// Downsampling is disabled.
    Chosen,
    /// Samples are deleted before they are old enough to be downsampled.
    DeletedBefore,
    /// Samples are archived to the history database instead.
    MoveAway,
}

impl Compaction {
    /// Returns the reason why downsampling does not run, if any.
    pub fn off(&self) -> Option<CompactionOff> {
        match self {
            Compaction { days: 0, .. } | Compaction { step_h: 0, .. } => Some(CompactionOff::Chosen),
            Compaction { move_away: true, .. } => Some(CompactionOff::MoveAway),
            Compaction { days, kept, .. } if *kept > 0 && days >= kept => Some(CompactionOff::DeletedBefore),
            _ => None,
        }
    }

    pub(super) fn step_s(&self) -> i64 {
        i64::from(self.step_h.clamp(1, WIDEST)) * 3600
    }
}

pub(super) async fn read(c: &mut MySqlConnection) -> Result<Compaction, sqlx::Error> {
    let rows: Vec<(String, String)> = sqlx::query_as(CHOSEN).fetch_all(&mut *c).await?;
    let mut chosen = Compaction::default();
    for (token, value) in rows {
        let number = |most: u32| value.trim().parse::<u32>().ok().filter(|number| *number <= most);
        match token.as_str() {
            "days_compact" => chosen.days = number(LONGEST).unwrap_or(0),
            "step_compact" => chosen.step_h = number(WIDEST).unwrap_or(chosen.step_h),
            "days_purge" => chosen.kept = number(LONGEST).unwrap_or(chosen.kept),
            "history_db_hold_numbers" => chosen.held_before = value.trim().parse().unwrap_or(0),
            _ => chosen.move_away |= value.trim() == "1",
        }
    }
    Ok(chosen)
}

impl Store {
    /// Returns the downsampling settings.
    pub async fn compaction(&self) -> Result<Compaction, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading the downsampling settings", |c| Ok(read(c).await?))
    }
}

/// The command that sets the age at which numeric samples are downsampled, and the step.
#[derive(Clone, Copy, Debug)]
pub struct SetCompaction {
    /// The age in days; 0 = never.
    pub days: u32,
    /// The step in hours.
    pub step_h: u32,
}

impl Command for SetCompaction {
    type Done = ();
    const DOING: &'static str = "saving the downsampling settings";

    fn check(&self) -> Result<(), StoreError> {
        if self.days > LONGEST {
            let text =
                format!("{} days exceeds the maximum of {LONGEST}; use 0 to disable downsampling", self.days);
            return Err(StoreError::Invalid(text));
        }
        if !(1..=WIDEST).contains(&self.step_h) {
            let text = format!("invalid step of {} hours; use 1 to {WIDEST}", self.step_h);
            return Err(StoreError::Invalid(text));
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, Stop> {
        let before = read(c).await?;
        let lines = [
            ("downsample after (days)", before.days, self.days),
            ("step (hours)", before.step_h, self.step_h),
        ];
        let changes: Vec<_> = lines
            .into_iter()
            .filter(|(_, before, after)| before != after)
            .map(|(name, before, after)| (name.to_owned(), before.to_string(), after.to_string()))
            .collect();
        if changes.is_empty() {
            return Ok(Applied { done: (), touched: Vec::new() });
        }
        let query = sqlx::query(CHOOSE).bind(self.days.to_string()).bind(self.step_h.to_string());
        query.execute(&mut *c).await?;
        let touched = Touched {
            kind: "setting".to_owned(),
            id: 0,
            name: "downsampling".to_owned(),
            of: String::new(),
            act: Act::Changed,
            changes,
            kept: Vec::new(),
            summary: String::new(),
        };
        Ok(Applied { done: (), touched: vec![touched] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_leaves_the_table_is_not_thinned_out() {
        let stands = Compaction { days: 30, step_h: 1, kept: 45, ..Compaction::default() };
        for (chosen, off) in [
            (stands, None),
            (Compaction { kept: 0, days: 9999, ..stands }, None),
            (Compaction { days: 0, ..stands }, Some(CompactionOff::Chosen)),
            (Compaction { step_h: 0, ..stands }, Some(CompactionOff::Chosen)),
            (Compaction { kept: 30, ..stands }, Some(CompactionOff::DeletedBefore)),
            (Compaction { move_away: true, ..stands }, Some(CompactionOff::MoveAway)),
            (Compaction::default(), Some(CompactionOff::Chosen)),
        ] {
            assert_eq!(chosen.off(), off, "{chosen:?}");
        }
    }
}
