//! The storage format of module states. Only this file, the batch statements and the loader know the layout;
//! the data server uses just these types.
//!
//! A module's state row holds the fields that rarely change. The fields that change with most samples are
//! packed into the agent's contact rows, one for each [`ServerKind`], with an entry for each module: the
//! times of the last sample, and the value and time of the last stored sample. If a value is in both rows,
//! the one with the later time wins.

pub(crate) mod write;

use crate::ServerKind;
use crate::db::states::write::StateRow;
use elpis_monitor::{AgentId, Module, ModuleId, ModuleState};
use foldhash::HashMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The offset added to the `server_type` of an agent's times row to get that of its values row.
pub(crate) const VALUES_TYPE_OFFSET: u8 = 10;
/// Size of a module's entry in the values row, in bytes.
const VALUE_ENTRY_BYTES: usize = 12;
/// If the values row has more than this many entries per changed value, writing the changed values to their
/// own state rows is cheaper than rewriting it.
const SPARSE_RATIO: usize = 50;

/// The times and values of the last samples of an agent's modules.
///
/// Each times entry holds the server time and the sample time (for network checks, the slot) as big-endian
/// seconds. A rejected value or a failed check advances only the sample time. The server time stays, so that
/// the module becomes stale.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastSamples {
    times: [Vec<u8>; 2],
    values: [Vec<u8>; 2],
}

/// The value and time (Unix seconds) of the last stored sample. The value is the number with five decimal
/// places, as in its text form, multiplied by 100,000.
pub(crate) type StoredValue = (i64, i64);

impl LastSamples {
    /// Loads one of the agent's stored rows, identified by its `server_type`. Drops an incomplete last entry.
    pub(crate) fn load_row(&mut self, server_type: u8, mut bytes: Vec<u8>) {
        let (rows, entry) = match server_type {
            ..VALUES_TYPE_OFFSET => (&mut self.times, 8),
            _ => (&mut self.values, VALUE_ENTRY_BYTES),
        };
        bytes.truncate(bytes.len() / entry * entry);
        if let Some(row) = rows.get_mut(usize::from(server_type % VALUES_TYPE_OFFSET).wrapping_sub(1)) {
            *row = bytes;
        }
    }

    /// Returns the times row in its stored format.
    pub fn as_bytes(&self, kind: ServerKind) -> &[u8] {
        &self.times[kind_index(kind)]
    }

    /// Returns a module's (server time, sample time), or zeros if it has never reported.
    pub fn get(&self, kind: ServerKind, position: u16) -> (i64, i64) {
        let entry = self.times[kind_index(kind)].get(usize::from(position) * 8..).unwrap_or_default();
        (second(entry), second(entry.get(4..).unwrap_or_default()))
    }

    /// Returns a module's last stored number.
    pub(crate) fn stored_value(&self, kind: ServerKind, position: u16) -> Option<StoredValue> {
        stored(self.values[kind_index(kind)].get(usize::from(position) * VALUE_ENTRY_BYTES..)?)
    }

    /// Sets both times of a module. Times are clamped to the years 1970 to 2106.
    pub fn set(&mut self, kind: ServerKind, position: u16, server: i64, sample: i64) {
        let ([a, b, c, d], [e, f, g, h]) = (time(server), time(sample));
        write_entry(&mut self.times[kind_index(kind)], usize::from(position) * 8, &[a, b, c, d, e, f, g, h]);
    }

    /// Records the parts of a state that its own row may not contain.
    pub fn record(&mut self, module: &Module, state: &ModuleState) {
        let kind = ServerKind::of(module);
        let sample = if module.is_check() { state.last_slot } else { state.timestamp };
        self.set(kind, module.position, state.utimestamp, sample);
        if let Some(number) = parse_scaled(&state.data).filter(|_| state.last_try > 0) {
            let [a, b, c, d] = time(state.last_try);
            let [e, f, g, h, i, j, k, l] = (number.cast_unsigned() ^ SIGN_BIT).to_be_bytes();
            let entry = [a, b, c, d, e, f, g, h, i, j, k, l];
            write_entry(
                &mut self.values[kind_index(kind)],
                usize::from(module.position) * VALUE_ENTRY_BYTES,
                &entry,
            );
        }
    }
}

const SIGN_BIT: u64 = 1 << 63;

fn time(second: i64) -> [u8; 4] {
    u32::try_from(second.max(0)).unwrap_or(u32::MAX).to_be_bytes()
}

fn second(bytes: &[u8]) -> i64 {
    bytes.first_chunk().map_or(0, |bytes| i64::from(u32::from_be_bytes(*bytes)))
}

fn write_entry(row: &mut Vec<u8>, at: usize, entry: &[u8]) {
    if row.len() < at + entry.len() {
        row.resize(at + entry.len(), 0);
    }
    row[at..at + entry.len()].copy_from_slice(entry);
}

/// Decodes an entry of the agent's values row. Returns `None` if the entry is missing or empty.
pub(crate) fn stored(entry: &[u8]) -> Option<StoredValue> {
    let number = u64::from_be_bytes(*entry.get(4..)?.first_chunk()?) ^ SIGN_BIT;
    Some((number.cast_signed(), second(entry))).filter(|(_, at)| *at > 0)
}

/// Parses a number in the states' text format and multiplies it by 100,000. Returns `None` if the text would
/// not round-trip or the number is too large.
fn parse_scaled(text: &str) -> Option<i64> {
    let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
    let point = digits.len().checked_sub(6).filter(|point| digits.get(*point) == Some(&b'.'))?;
    let has_canonical_integer_part = point == 1 || (point > 1 && digits.first() != Some(&b'0'));
    let mut number = 0_i64;
    for digit in digits[..point].iter().chain(&digits[point + 1..]) {
        let digit = i64::from(digit.checked_sub(b'0').filter(|digit| *digit < 10)?);
        // Accumulate negatively, because the negative range of `i64` is larger by one.
        number = number.checked_mul(10)?.checked_sub(digit)?;
    }
    let number =
        if digits.len() < text.len() { Some(number).filter(|n| *n != 0) } else { number.checked_neg() };
    number.filter(|_| has_canonical_integer_part)
}

fn format_scaled(number: i64) -> String {
    let (sign, magnitude) = (if number < 0 { "-" } else { "" }, number.unsigned_abs());
    format!("{sign}{}.{:05}", magnitude / 100_000, magnitude % 100_000)
}

/// Advances a state read from its row to the last sample, by the same rule as the view `tagent_status`.
pub(crate) fn apply_last_sample(
    (server, sample): (i64, i64),
    stored: Option<StoredValue>,
    is_check: bool,
    state: &mut ModuleState,
) {
    // A check that produced no value advances the slot, but not the server time.
    let has_value = state.last_error.is_empty() || server > state.utimestamp;
    state.utimestamp = state.utimestamp.max(server);
    state.last_execution_try = state.last_execution_try.max(sample);
    if has_value {
        state.timestamp = state.timestamp.max(sample);
    }
    if is_check {
        state.last_slot = state.last_slot.max(sample);
    }
    if let Some((number, at)) = stored.filter(|(_, at)| *at > state.last_try) {
        (state.data, state.last_try) = (format_scaled(number), at);
    }
}

fn kind_index(kind: ServerKind) -> usize {
    usize::from(kind.number()) - 1
}

/// The states that a batch writes. If a module is saved twice, the later state wins.
#[derive(Clone, Debug, Default)]
pub struct States {
    pub(crate) rows: BTreeMap<ModuleId, (AgentId, ModuleState)>,
    /// The states in which only the value and time of the last stored sample changed, each with the key of
    /// its contact row (agent, server type).
    values: HashMap<ModuleId, ((AgentId, u8), ModuleState)>,
    /// The number of changed values in each contact row.
    changed: HashMap<(AgentId, u8), usize>,
    /// The baselines for rates and differences: raw value and time.
    pub(crate) bases: BTreeMap<ModuleId, (f64, i64)>,
    pub(crate) contacts: BTreeMap<(AgentId, u8), Contact>,
}

/// An agent's contact rows, which are always written in full.
#[derive(Clone, Debug)]
pub(crate) struct Contact {
    /// The server time.
    pub(crate) utimestamp: i64,
    /// The name of the node that ran the checks, if it is not the writer's node.
    pub(crate) by: Option<Arc<str>>,
    pub(crate) times: Vec<u8>,
    /// The values row; empty = leave it unchanged.
    pub(crate) values: Vec<u8>,
}

impl States {
    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.len() == 0 && self.bases.is_empty() && self.contacts.is_empty()
    }

    /// Returns the number of states to write.
    pub fn len(&self) -> usize {
        self.rows.len() + self.values.len()
    }

    /// Reserves space for as many changed values as another batch has.
    pub fn reserve_like(&mut self, previous: &States) {
        self.values.reserve(previous.values.len());
    }

    /// Saves a state whose own row changed.
    pub fn save(&mut self, agent: AgentId, module: ModuleId, state: ModuleState) {
        self.values.remove(&module);
        self.rows.insert(module, (agent, state));
    }

    /// Saves a state whose times were set back. The values row is rewritten too, because its later time would win.
    pub fn save_rewound(&mut self, module: &Module, state: ModuleState) {
        self.changed.insert((module.agent, ServerKind::of(module).number()), u16::MAX.into());
        self.save(module.agent, module.id, state);
    }

    /// Saves a state in which only the numeric value and its storage time changed.
    pub fn save_value(&mut self, module: &Module, state: ModuleState) {
        if self.rows.contains_key(&module.id) || parse_scaled(&state.data).is_none() {
            return self.save(module.agent, module.id, state);
        }
        let row_key = (module.agent, ServerKind::of(module).number());
        if self.values.insert(module.id, (row_key, state)).is_none() {
            *self.changed.entry(row_key).or_default() += 1;
        }
    }

    /// Makes the batch write the values row that contains this module. If the time of the last stored sample has
    /// decreased, the outdated entry would otherwise win over the state row.
    pub fn rewrite_values(&mut self, module: &Module) {
        self.changed.insert((module.agent, ServerKind::of(module).number()), usize::from(u16::MAX));
    }

    /// Records a state in which only times changed. If the batch writes the module's row anyway, the row must
    /// contain the newest times.
    pub fn update_times(&mut self, module: ModuleId, state: &ModuleState) {
        let value = self.values.get_mut(&module).map(|(_, pending)| pending);
        if let Some(pending) = self.rows.get_mut(&module).map(|(_, pending)| pending).or(value) {
            pending.clone_from(state);
        }
    }

    /// Returns the state rows to write, in key order. `pack_values` allows values to be stored in the contact
    /// rows instead.
    pub(crate) fn rows(&self, pack_values: bool) -> Vec<StateRow<'_>> {
        let is_packed = |row_key| {
            pack_values && self.contacts.get(row_key).is_some_and(|contact| !contact.values.is_empty())
        };
        let values = self.values.iter().filter(|(_, (row_key, _))| !is_packed(row_key));
        let values = values.map(|(module, ((agent, _), state))| (*module, *agent, state));
        let mut rows: Vec<_> =
            self.rows.iter().map(|(module, (agent, state))| (*module, *agent, state)).chain(values).collect();
        rows.sort_unstable_by_key(|(module, ..)| *module);
        rows
    }

    /// Returns the contact rows to write, in key order: agent, `server_type`, contact and row data.
    pub(crate) fn contacts(&self, pack_values: bool) -> Vec<(AgentId, u8, &Contact, &[u8])> {
        let mut rows = Vec::with_capacity(self.contacts.len() * 2);
        for ((agent, kind), contact) in &self.contacts {
            rows.push((*agent, *kind, contact, contact.times.as_slice()));
            if pack_values && !contact.values.is_empty() {
                rows.push((*agent, *kind + VALUES_TYPE_OFFSET, contact, contact.values.as_slice()));
            }
        }
        rows.sort_unstable_by_key(|(agent, kind, ..)| (*agent, *kind));
        rows
    }

    /// Sets a new baseline for a rate or difference: the raw value and its time.
    pub fn set_base(&mut self, module: ModuleId, raw: f64, time: i64) {
        self.bases.insert(module, (raw, time));
    }

    /// Records that the agent's modules of this kind reported at the given server time (Unix seconds).
    pub fn record_contact(
        &mut self,
        agent: AgentId,
        kind: ServerKind,
        utimestamp: i64,
        last_samples: &LastSamples,
    ) {
        self.record_contact_by(None, agent, kind, utimestamp, last_samples);
    }

    /// Like [`Self::record_contact`], for checks that ran on the node `by`; `None` = the writer's own node.
    pub fn record_contact_by(
        &mut self,
        by: Option<Arc<str>>,
        agent: AgentId,
        kind: ServerKind,
        utimestamp: i64,
        last_samples: &LastSamples,
    ) {
        let row = &last_samples.values[kind_index(kind)];
        let changed = self.changed.get(&(agent, kind.number())).copied().unwrap_or(0);
        let values =
            if changed * SPARSE_RATIO >= row.len() / VALUE_ENTRY_BYTES { row.clone() } else { Vec::new() };
        let contact = Contact { utimestamp, by, times: last_samples.as_bytes(kind).to_vec(), values };
        self.contacts.insert((agent, kind.number()), contact);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_and_kinds_are_independent_and_bounded() {
        let (data, network) = (ServerKind::Data, ServerKind::Network);
        let mut last_samples = LastSamples::default();
        last_samples.set(data, 3, 1_700_000_000, 1_699_999_990);
        last_samples.set(data, 0, -5, i64::MAX);
        assert_eq!(last_samples.get(data, 3), (1_700_000_000, 1_699_999_990));
        assert_eq!(last_samples.get(data, 0), (0, i64::from(u32::MAX)));
        assert_eq!(
            (last_samples.get(data, 2), last_samples.get(data, 60_000), last_samples.get(network, 3)),
            ((0, 0), (0, 0), (0, 0))
        );
        let mut reloaded = LastSamples::default();
        reloaded.load_row(1, [last_samples.as_bytes(data), &[1, 2, 3]].concat());
        assert_eq!(reloaded, last_samples);
    }

    #[test]
    fn packs_only_numbers_that_round_trip() {
        for text in
            ["0.00000", "91.70000", "-0.00001", "-12.50000", "92233720368547.75807", "-92233720368547.75808"]
        {
            assert_eq!(parse_scaled(text).map(format_scaled).as_deref(), Some(text));
        }
        for text in [
            "",
            "1",
            "1.5",
            "-0.00000",
            "01.00000",
            "+1.00000",
            "92233720368547.75808",
            "1.+0000",
            "a.bcdef",
            "NaN",
        ] {
            assert_eq!(parse_scaled(text), None, "{text}");
        }
    }

    #[test]
    fn later_stored_value_wins() {
        let mut module = Module::with_defaults(AgentId(1), "m", elpis_monitor::ModuleType::GENERIC_DATA);
        module.position = 2;
        let mut last_samples = LastSamples::default();
        last_samples.record(
            &module,
            &ModuleState { data: "7.50000".into(), last_try: 100, ..ModuleState::default() },
        );
        let mut reloaded = LastSamples::default();
        reloaded.load_row(1, last_samples.times[0].clone());
        reloaded.load_row(VALUES_TYPE_OFFSET + 1, [last_samples.values[0].as_slice(), &[1; 11]].concat());
        assert_eq!(reloaded, last_samples);
        assert_eq!(
            (
                last_samples.stored_value(ServerKind::Data, 1),
                last_samples.stored_value(ServerKind::Network, 2)
            ),
            (None, None)
        );
        for (last_try, expected) in [(99, ("7.50000", 100)), (100, ("old", 100)), (101, ("old", 101))] {
            let mut state = ModuleState { data: "old".into(), last_try, ..ModuleState::default() };
            apply_last_sample((0, 0), last_samples.stored_value(ServerKind::Data, 2), false, &mut state);
            assert_eq!((state.data.as_str(), state.last_try), expected);
        }
    }

    #[test]
    fn failed_check_advances_slot_but_not_server_time() {
        let mut state = ModuleState {
            utimestamp: 100,
            timestamp: 90,
            last_error: "no answer".into(),
            ..ModuleState::default()
        };
        let mut last_samples = LastSamples::default();
        last_samples.set(ServerKind::Network, 1, 100, 160);
        apply_last_sample(last_samples.get(ServerKind::Network, 1), None, true, &mut state);
        assert_eq!(
            (state.utimestamp, state.timestamp, state.last_slot, state.last_execution_try),
            (100, 90, 160, 160)
        );
    }
}
