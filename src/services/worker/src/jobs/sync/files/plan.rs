//! Decides which files to send to a remote, and which to delete there. Performs no I/O.

use elpis_store::agent_files::{PublishedFile, RemoteFiles};
use elpis_tentacle::agent_files::{FileKind, classify};
use std::collections::BTreeSet;

/// The changes to make on a remote, each list in the order of execution.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub(super) send: Vec<&'a PublishedFile>,
    pub(super) delete: Vec<&'a str>,
}

/// `listed` has the names on the remote, and `overwritten` those that no longer have the content that was sent.
pub(super) fn plan<'a>(
    files: &'a RemoteFiles,
    listed: &BTreeSet<String>,
    overwritten: &BTreeSet<String>,
) -> Plan<'a> {
    let kind = |name: &str| classify(name).map(|(kind, _)| kind);
    let own = files.published.iter().filter(|file| !file.agent.is_empty());
    let wanted: BTreeSet<&String> =
        own.flat_map(|file| file.required_files.iter().chain([&file.name])).collect();
    let wanted: Vec<_> = files.published.iter().filter(|file| wanted.contains(&file.name)).collect();
    let is_current = |file: &PublishedFile| {
        files.sent.get(&file.name) == Some(&file.sha256)
            && listed.contains(&file.name)
            && !overwritten.contains(&file.name)
    };
    let mut send: Vec<_> = wanted.iter().copied().filter(|file| !is_current(file)).collect();
    send.sort_by_key(|file| kind(&file.name));
    let wanted: BTreeSet<&str> = wanted.iter().map(|file| file.name.as_str()).collect();
    let mut delete: Vec<_> =
        files.sent.keys().map(String::as_str).filter(|name| !wanted.contains(name)).collect();
    delete.sort_by_key(|name| std::cmp::Reverse(kind(name)));
    Plan { send, delete }
}

/// Returns whether a file refers to one that could not be sent. An agent would then request that one in every cycle.
pub(super) fn is_blocked(file: &PublishedFile, failed: &BTreeSet<String>) -> bool {
    let described = match classify(&file.name) {
        Some((FileKind::CollectionChecksum, stem)) => Some(format!("{stem}.zip")),
        Some((FileKind::ConfigChecksum, stem)) => Some(format!("{stem}.conf")),
        _ => None,
    };
    file.required_files.iter().chain(&described).any(|name| failed.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONF: &str = "857d089a3c60b127c0ae73d27cde535b.conf";
    const CHECKSUM: &str = "857d089a3c60b127c0ae73d27cde535b.md5";

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn file(name: &str, agent: &str, required: &[&str]) -> PublishedFile {
        let required_files = set(required).into_iter().collect();
        PublishedFile {
            name: name.into(),
            agent: agent.into(),
            sha256: "new".into(),
            size: 1,
            required_files,
        }
    }

    #[test]
    fn sends_what_its_agents_need_with_the_checksum_last() {
        let published = vec![
            file(CHECKSUM, "a", &[]),
            file(CONF, "a", &["fc.md5", "fc.zip"]),
            file("fc.md5", "", &[]),
            file("fc.zip", "", &[]),
            file("unused.zip", "", &[]),
        ];
        let mut files = RemoteFiles { published, ..RemoteFiles::default() };
        let all = ["fc.zip", "fc.md5", CONF, CHECKSUM];
        let sent = |files: &RemoteFiles, listed: &[&str], overwritten: &[&str]| {
            plan(files, &set(listed), &set(overwritten))
                .send
                .iter()
                .map(|file| file.name.clone())
                .collect::<Vec<_>>()
        };
        assert_eq!(sent(&files, &all, &[]), all);
        files.sent = all.map(|name| (name.to_owned(), "new".to_owned())).into();
        assert_eq!(sent(&files, &all, &[]), [""; 0]);
        assert_eq!(sent(&files, &all[1..], &[CONF]), ["fc.zip", CONF]);
        assert!(files.published[..2].iter().all(|file| is_blocked(file, &set(&["fc.zip", CONF]))));
        assert!(!is_blocked(&files.published[0], &set(&["unused.zip"])));

        files.published.retain(|file| file.agent.is_empty());
        let listed = set(&["foreign.zip"]);
        assert_eq!(plan(&files, &listed, &set(&[])).delete, [CHECKSUM, CONF, "fc.md5", "fc.zip"]);
    }
}
