//! Recognizes the installation that the recorded IDs belong to. Pandora FMS stores no identifier of its own, so its oldest
//! agents serve as one.

use elpis_pandora_reader::{ReadError, Reader};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const COMPARED_AGENTS: usize = 200;
const MAX_NAME_CHARS: usize = 100;
/// At an unchanged address, this many agents may have been renamed even if they are the majority.
const TOLERATED_RENAMES: usize = 2;

#[derive(Serialize, Deserialize)]
pub(super) struct Installation {
    /// `HOST:PORT/DATABASE`.
    pub(super) address: String,
    agents: BTreeMap<i64, String>,
}

impl Installation {
    pub(super) async fn read(reader: &mut Reader) -> Result<Installation, ReadError> {
        let rows = reader.page("tagente", "id_agente", 0, COMPARED_AGENTS).await?;
        let agents = rows
            .iter()
            .map(|row| (row.int("id_agente"), row.text("nombre").chars().take(MAX_NAME_CHARS).collect()))
            .collect();
        let address = format!("{}/{}", reader.address().server(), reader.address().database);
        Ok(Installation { address, agents })
    }

    /// Returns whether most of the IDs that both have still name the same agents.
    pub(super) fn continues(&self, earlier: &Installation) -> bool {
        let common = || self.agents.iter().filter_map(|(id, name)| Some(earlier.agents.get(id)? == name));
        let same = common().filter(|is_same| *is_same).count();
        let renamed = common().count() - same;
        same > renamed || (self.address == earlier.address && renamed <= TOLERATED_RENAMES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(address: &str, first_id: i64, names: &str) -> Installation {
        let agents = (first_id..).zip(names.chars().map(String::from)).collect();
        Installation { address: address.to_owned(), agents }
    }

    #[test]
    fn an_installation_may_move_and_change_but_not_be_replaced() {
        let earlier = at("old", 1, "abcd");
        assert!(at("new", 2, "bcxe").continues(&earlier));
        assert!(at("old", 3, "xy").continues(&earlier));
        assert!(!at("old", 1, "axyz").continues(&earlier));
        assert!(!at("new", 1, "ax").continues(&earlier));
        assert!(!at("new", 9, "abcd").continues(&earlier));
    }
}
