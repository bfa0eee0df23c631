//! The marker of a node that was evicted because the cluster was recovered without it.

use crate::identity::{Place, write_whole};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;

/// Format version of the marker file.
const FILE: u16 = 1;
const NAME: &str = "given-up.json";

/// Records that another node of the same cluster is in a later generation, so this node is no longer a
/// member. Its data is left untouched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenUp {
    pub version: u16,
    pub cluster: String,
    /// Generation and ID of the node that was seen.
    pub generation: u64,
    pub by: u64,
}

impl GivenUp {
    /// Creates the marker after member `by` reported a later generation.
    #[must_use]
    pub fn new(cluster: String, generation: u64, by: u64) -> GivenUp {
        GivenUp { version: FILE, cluster, generation, by }
    }

    /// Stores the marker for later starts.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        write_whole(&folder.join(NAME), &serde_json::to_vec_pretty(self).map_err(io::Error::other)?)
    }

    /// Reads the marker from the data directory. It is ignored if it is for another cluster, or not for a
    /// later generation than the node's.
    ///
    /// # Errors
    /// If the file exists but cannot be read. It is then unknown whether this node may serve.
    pub fn read(folder: &Path, place: &Place) -> io::Result<Option<GivenUp>> {
        let body = match std::fs::read(folder.join(NAME)) {
            Ok(body) => body,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mark: GivenUp = serde_json::from_slice(&body).map_err(io::Error::other)?;
        if mark.version != FILE {
            let why = format!(
                "{NAME} has format version {}, but this version of Elpis supports {FILE}",
                mark.version
            );
            return Err(io::Error::other(why));
        }
        Ok(Some(mark).filter(|mark| mark.cluster == place.cluster && mark.generation > place.generation))
    }

    /// Returns the message for the operator: what happened and what to do.
    #[must_use]
    pub fn words(&self, mine: u64) -> String {
        format!(
            "the cluster was recovered without this node and is now in generation {}; this node is in \
             generation {mine} and serves nothing. Reset it: empty its data directory and join it again \
             (docs/lost-majority.md)",
            self.generation
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_counts_in_its_cluster_and_generation_only() {
        let folder = tempfile::tempdir().unwrap();
        let place = |cluster: &str, generation| Place {
            version: 1,
            node: 2,
            uuid: String::new(),
            cluster: cluster.to_owned(),
            generation,
            peers: Default::default(),
            profile: None,
        };
        assert_eq!(GivenUp::read(folder.path(), &place("c", 1)).unwrap(), None);
        let mark = GivenUp::new("c".into(), 2, 4);
        mark.write(folder.path()).unwrap();
        assert_eq!(GivenUp::read(folder.path(), &place("c", 1)).unwrap(), Some(mark.clone()));
        assert_eq!(GivenUp::read(folder.path(), &place("c", 2)).unwrap(), None, "the node has joined again");
        assert_eq!(
            GivenUp::read(folder.path(), &place("d", 1)).unwrap(),
            None,
            "the marker is for another cluster"
        );
        assert!(mark.words(1).contains("empty its data directory"));
        for damaged in ["{", r#"{"version":9,"cluster":"c","generation":2,"by":4}"#] {
            std::fs::write(folder.path().join(NAME), damaged).unwrap();
            assert!(GivenUp::read(folder.path(), &place("c", 1)).is_err(), "{damaged}");
        }
    }
}
