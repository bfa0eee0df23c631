//! Counts what becomes of every sample, event and state, for the report.

use crate::import::run::Run;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::count_of;
use elpis_i18n::{countable, mark};
use elpis_pandora::{Kind, Outcome};
use elpis_pandora_reader::SampleTable;
use std::collections::BTreeMap;

/// The first three are in the order of the store's retention times.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Data {
    Numbers,
    Texts,
    Events,
    States,
}

impl Data {
    pub(super) fn samples(is_text: bool) -> Data {
        if is_text { Data::Texts } else { Data::Numbers }
    }

    pub(super) fn table(self) -> SampleTable {
        if self == Data::Texts { SampleTable::Texts } else { SampleTable::Numbers }
    }

    fn kind(self) -> Kind {
        Kind(match self {
            Data::Numbers => countable("numeric sample"),
            Data::Texts => countable("text sample"),
            Data::Events => mark("event"),
            Data::States => "module state",
        })
    }

    fn retention_command(self) -> &'static str {
        match self {
            Data::Texts => "elpis database retention --texts DAYS",
            Data::Events => "elpis database retention --events DAYS",
            Data::Numbers | Data::States => "elpis database retention --samples DAYS",
        }
    }

    /// Warns that the requested period is longer than the retention.
    pub(super) async fn warn_of_deletion(self, run: &Run) -> Result<(), ApiError> {
        let (kind, command) = (self.kind().0, self.retention_command());
        run.warn(&format!(
            "Some of the requested {kind}s are older than Elpis's retention. Housekeeping deletes them, and no later import \
             restores them. Raise the retention first ({command})."
        ))
        .await
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    Imported,
    /// In a period that is not read again.
    Covered,
    Shortened,
    Unlinked,
    Expired,
    NotRequested,
    Future,
    NoOwner,
    OtherType,
    NoBlocks,
    NoValue,
    Duplicate,
    Measured,
}

impl Fate {
    fn outcome(self) -> Outcome {
        match self {
            Fate::Imported | Fate::Covered => Outcome::Imported,
            Fate::Shortened | Fate::Unlinked => Outcome::Different,
            _ => Outcome::Skipped,
        }
    }

    fn note(self) -> &'static str {
        match self {
            Fate::Imported => "",
            Fate::Covered => {
                "An earlier import copied their period, which is not read again. Any that Pandora FMS has since inserted \
                 into that period are counted here, but missing."
            }
            Fate::Shortened => "The text is longer than Elpis stores, and is shortened.",
            Fate::Unlinked => {
                "The agent or module was deleted in Pandora FMS, so the event does not refer to it."
            }
            Fate::Expired => "They are older than Elpis's retention. To get them, raise it and import again.",
            Fate::NotRequested => "They are older than the requested days of history.",
            Fate::Future => "They are dated after the start of this import. Import again later.",
            Fate::NoOwner => {
                "Their module or agent was deleted or skipped. If a later import brings it, it brings them too."
            }
            Fate::OtherType => {
                "Their module has changed between numbers and text, or has the other type in Elpis."
            }
            Fate::NoBlocks => {
                "Numeric samples cannot be imported during the rollback window of an update from 0.3.0. Import again after it."
            }
            Fate::NoValue => "They have no value.",
            Fate::Duplicate => "They are in both the main and the history database, and are imported once.",
            Fate::Measured => "Elpis has its own data for their module from that time on.",
        }
    }
}

/// The counts by data, fate, and whether this import has brought them.
#[derive(Default)]
pub(super) struct Tally(BTreeMap<(Data, Fate, bool), u64>);

impl Tally {
    pub(super) fn add(&mut self, data: Data, fate: Fate, count: u64) {
        *self.0.entry((data, fate, fate.outcome() != Outcome::Skipped)).or_default() += count;
    }

    /// Counts what an earlier import has brought.
    pub(super) fn add_earlier(&mut self, data: Data, fate: Fate, count: u64) {
        *self.0.entry((data, fate, false)).or_default() += count;
    }

    pub(super) fn total(&self, data: Data) -> u64 {
        self.0.iter().filter(|(key, _)| key.0 == data).map(|(_, count)| count).sum()
    }

    /// Warns of what is left out although the operator may expect it.
    pub(super) async fn warn(&self, run: &Run) -> Result<(), ApiError> {
        for (&(data, fate, _), &count) in &self.0 {
            let (kind, command) = (data.kind().0, data.retention_command());
            let text = match fate {
                Fate::Expired if count > 0 => format!(
                    "The import leaves out {} that Elpis's retention would delete. To prevent that, raise the retention \
                     ({command}) and import again.",
                    count_of(count, kind)
                ),
                Fate::NoBlocks if count > 0 => fate.note().to_owned(),
                _ => continue,
            };
            run.warn(&text).await?;
        }
        Ok(())
    }

    pub(super) async fn report(&self, run: &Run) -> Result<(), ApiError> {
        for (&(data, fate, is_new), &count) in &self.0 {
            run.report_count(data.kind(), fate.outcome(), count, is_new, fate.note()).await?;
        }
        Ok(())
    }
}
