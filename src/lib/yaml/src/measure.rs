//! Computes the expanded size of a document from the parser's events, without expanding it.

use crate::{Error, Limits};
use serde_saphyr::granit_parser::{Event, Parser};
use std::collections::HashMap;

const MAX_DEPTH: usize = 32;
/// The parser's anchor ID for a node without an anchor.
const NO_ANCHOR: usize = 0;

#[derive(Clone, Copy, Default)]
struct Size {
    values: usize,
    bytes: usize,
    depth: usize,
}

impl Size {
    fn add(&mut self, other: Size) {
        self.values += other.values;
        self.bytes += other.bytes;
    }
}

#[derive(Default)]
struct Meter {
    total: Size,
    /// What the deserializer copies: each node once for every anchor around it.
    copied: Size,
    /// The lists and maps that have not ended yet, with their anchors.
    open: Vec<(usize, Size)>,
    anchors: HashMap<usize, Size>,
}

impl Meter {
    fn observe(&mut self, event: &Event<'_>) {
        let bytes = event.tag().map(|tag| tag.parts()).map_or(0, |(prefix, name)| prefix.len() + name.len());
        match event {
            Event::Scalar { value, anchor_id, .. } => {
                self.start(*anchor_id, Size { values: 1, bytes: bytes + value.len(), depth: 0 });
                self.end();
            }
            Event::Alias { anchor_id, .. } => {
                // An alias within its own anchor has no size yet. The deserializer refuses it.
                self.start(NO_ANCHOR, self.anchors.get(anchor_id).copied().unwrap_or_default());
                self.end();
            }
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                self.start(*anchor_id, Size { values: 2, bytes, depth: 1 });
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.end(),
            _ => {}
        }
    }

    fn start(&mut self, anchor: usize, size: Size) {
        self.total.add(size);
        self.total.depth = self.total.depth.max(self.open.len() + size.depth);
        self.open.push((anchor, size));
        for _ in self.open.iter().filter(|(anchor, _)| *anchor != NO_ANCHOR) {
            self.copied.add(size);
        }
    }

    fn end(&mut self) {
        let Some((anchor, size)) = self.open.pop() else { return };
        if anchor != NO_ANCHOR {
            self.anchors.insert(anchor, size);
        }
        if let Some((_, parent)) = self.open.last_mut() {
            parent.add(size);
            parent.depth = parent.depth.max(size.depth + 1);
        }
    }

    /// Describes the limit that is exceeded, with the remedy.
    fn excess(&self, Limits { values, text_mib }: Limits) -> Option<String> {
        const REMEDY: &str = "after its aliases are expanded; split it, or use fewer aliases";
        let bytes = text_mib << 20;
        if self.total.depth > MAX_DEPTH {
            Some(format!(
                "more than {MAX_DEPTH} levels of nesting; check its brackets, indentation and aliases"
            ))
        } else if self.total.values > values {
            Some(format!("more than {values} keys and values {REMEDY}"))
        } else if self.total.bytes > bytes {
            Some(format!("more than {text_mib} MiB of text {REMEDY}"))
        } else if self.copied.values > 2 * values || self.copied.bytes > 2 * bytes {
            Some("too much content in nested anchors; remove the outer anchors".to_owned())
        } else {
            None
        }
    }
}

/// Checks the limits up to the first syntax error, and returns the line of the first custom tag.
pub(crate) fn check(text: &str, limits: Limits) -> Result<Option<usize>, Error> {
    let (mut meter, mut custom_tag_line) = (Meter::default(), None);
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        meter.observe(&event);
        let line = span.tag_start().unwrap_or(span.start).line();
        if let Some(excess) = meter.excess(limits) {
            return Err(Error {
                message: format!("line {line}: the document has {excess}"),
                line: Some(line),
            });
        }
        if event.tag().is_some_and(|tag| !tag.is_yaml_core_schema()) {
            custom_tag_line.get_or_insert(line);
        }
    }
    Ok(custom_tag_line)
}
