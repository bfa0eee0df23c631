//! Converts tags to the labels of an exported series.

use super::{ModuleTags, Tags};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of labels for tags. Time series servers refuse a series that has too many.
const MAX_LABELS: usize = 24;

/// Returns a label's name. It may have only ASCII letters, digits and `_`, so other letters are written as code points.
fn label_name(key: &str) -> String {
    let encode = |c: char| match c {
        _ if c.is_ascii_alphanumeric() => c.to_string(),
        _ if c.is_ascii() => "_".to_owned(),
        _ => format!("_u{:04x}", u32::from(c)),
    };
    format!("tag_{}", key.chars().map(encode).collect::<String>())
}

fn labels_of(tags: &Tags) -> impl Iterator<Item = (String, String)> {
    let mut labels = BTreeMap::<String, BTreeSet<&str>>::new();
    for tag in tags.iter() {
        let (key, value) = tag.split_once(':').unwrap_or((tag, "true"));
        labels.entry(label_name(key)).or_default().insert(value);
    }
    labels.into_iter().map(|(name, values)| (name, Vec::from_iter(values).join(",")))
}

impl ModuleTags {
    /// Returns the labels of a module's series: `env:prod` is `tag_env="prod"`, and `db` is `tag_db="true"`. The values
    /// of one label are separated by commas. A report cannot change or displace a label of assigned tags.
    pub fn labels(&self, agent: &Tags) -> BTreeMap<String, String> {
        let (assigned, mut labels) = (self.assigned.union(agent), BTreeMap::new());
        for (name, value) in labels_of(&assigned).chain(labels_of(&self.reported)) {
            if labels.len() < MAX_LABELS {
                labels.entry(name).or_insert(value);
            }
        }
        labels
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(agent: &str, assigned: &str, reported: &str) -> Vec<String> {
        let [agent, assigned, reported] = [agent, assigned, reported].map(|list| Tags::parse(list).unwrap());
        ModuleTags { assigned, reported }
            .labels(&agent)
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }

    #[test]
    fn assigned_tags_with_the_same_key_share_a_label() {
        assert_eq!(
            labels("customer-a, role:db, 生", "customer.a, role:web, 测", "role:forged, url:a:b"),
            ["tag__u6d4b=true", "tag__u751f=true", "tag_customer_a=true", "tag_role=db,web", "tag_url=a:b"]
        );
    }

    #[test]
    fn the_limit_drops_reported_tags_first() {
        let many = |prefix: &str| (0..20).map(|n| format!("{prefix}{n}")).collect::<Vec<_>>().join(",");
        let labels = labels(&many("z"), "", &many("a"));
        assert_eq!(
            (labels.len(), labels.iter().filter(|label| label.starts_with("tag_z")).count()),
            (MAX_LABELS, 20)
        );
    }
}
