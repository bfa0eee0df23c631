//! The tree of agents and its layout, as pure functions.
//!
//! The tree grows from left to right. The children of an agent that are not expanded themselves share a box. The size of
//! a layout is bounded: it prefers the branches with the worst status, and summarizes the others.

use super::status::MapStatus;
use std::cmp::Reverse;
use std::collections::HashMap;

pub(super) const CELL: (usize, usize) = (128, 104);
/// Horizontal distance between an agent and its children.
const LEVEL_WIDTH: usize = 176;
const MARGIN: usize = 16;
const BOX_COLUMNS: usize = 6;
/// The number of agents per page at the top level.
const PAGE_SIZE: usize = 120;
/// Maximum number of children that are drawn for an agent below the top level.
const MAX_CHILDREN: usize = 23;
/// Maximum number of levels that are expanded.
const MAX_DEPTH: usize = 4;
/// Maximum number of cells in a layout.
const MAX_CELLS: usize = 400;

#[derive(Debug)]
pub(super) struct Agent {
    pub(super) id: u32,
    /// The ID of the configured parent, which may be unknown, hidden or a descendant.
    pub(super) parent: u32,
    pub(super) name: String,
    pub(super) status: MapStatus,
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) agent: Agent,
    pub(super) descendants: usize,
    /// The worst status of the agent and its descendants.
    pub(super) worst: MapStatus,
    /// Whether the link to its parent was dropped in order to break a cycle.
    pub(super) breaks_cycle: bool,
    parent: Option<usize>,
    children: Vec<usize>,
}

/// The agents as a forest. Nodes refer to each other by index, and are sorted by name.
#[derive(Debug)]
pub(super) struct Topology {
    nodes: Vec<Node>,
    roots: Vec<usize>,
    /// All indexes, each after that of its parent.
    order: Vec<usize>,
}

/// Returns a key that sorts `web-2` before `web-10`.
fn sort_key(agent: &Agent) -> (String, usize, String, u32) {
    let name = agent.name.to_lowercase();
    (name.trim_end_matches(|c: char| c.is_ascii_digit()).to_owned(), name.len(), name, agent.id)
}

/// Removes one link from each cycle of parents.
fn break_cycles(nodes: &mut [Node]) {
    let mut first_visit = vec![None; nodes.len()];
    for start in 0..nodes.len() {
        let mut next = Some(start);
        while let Some(at) = next.filter(|at| first_visit[*at].is_none()) {
            first_visit[at] = Some(start);
            next = nodes[at].parent;
        }
        if let Some(at) = next.filter(|at| first_visit[*at] == Some(start)) {
            nodes[at].parent = None;
            nodes[at].breaks_cycle = true;
        }
    }
}

impl Topology {
    /// Builds the forest in linear time after sorting. An agent whose parent is not among `agents` becomes a root.
    pub(super) fn new(mut agents: Vec<Agent>) -> Topology {
        agents.sort_by_cached_key(sort_key);
        let indexes: HashMap<u32, usize> = agents.iter().map(|agent| agent.id).zip(0..).collect();
        let to_node = |agent: Agent| Node {
            parent: indexes.get(&agent.parent).copied(),
            worst: agent.status,
            agent,
            descendants: 0,
            breaks_cycle: false,
            children: Vec::new(),
        };
        let mut nodes: Vec<Node> = agents.into_iter().map(to_node).collect();
        break_cycles(&mut nodes);
        let mut roots = Vec::new();
        for at in 0..nodes.len() {
            match nodes[at].parent {
                Some(parent) => nodes[parent].children.push(at),
                None => roots.push(at),
            }
        }
        let (mut order, mut pending) = (Vec::new(), roots.iter().rev().copied().collect::<Vec<_>>());
        while let Some(at) = pending.pop() {
            order.push(at);
            pending.extend(nodes[at].children.iter().rev());
        }
        for &at in order.iter().rev() {
            let Node { parent: Some(parent), descendants, worst, .. } = nodes[at] else { continue };
            nodes[parent].descendants += descendants + 1;
            nodes[parent].worst = nodes[parent].worst.max(worst);
        }
        Topology { nodes, roots, order }
    }

    pub(super) fn parents_first(&self) -> impl Iterator<Item = &Node> {
        self.order.iter().map(|at| &self.nodes[*at])
    }

    pub(super) fn parent(&self, node: &Node) -> Option<&Node> {
        node.parent.map(|at| &self.nodes[at])
    }

    pub(super) fn find(&self, id: u32) -> Option<&Node> {
        self.nodes.iter().find(|node| node.agent.id == id)
    }

    /// Returns these nodes with the worst branches first, and the largest among equally bad ones.
    fn by_severity(&self, indexes: &[usize]) -> Vec<usize> {
        let mut sorted = indexes.to_vec();
        sorted.sort_by_key(|at| Reverse((self.nodes[*at].worst, self.nodes[*at].descendants)));
        sorted
    }

    /// Lays out one page, counted from 1, of the children of `root`, or of the agents without a parent.
    pub(super) fn layout<'a>(&'a self, root: Option<&'a Node>, page: usize) -> Layout<'a> {
        let top = self.by_severity(root.map_or(&self.roots, |root| &root.children));
        let pages = top.len().div_ceil(PAGE_SIZE).max(1);
        let page = page.clamp(1, pages);
        let shown = top.chunks(PAGE_SIZE).nth(page - 1).unwrap_or_default();
        let mut layout = Layout {
            cells: Vec::new(),
            boxes: Vec::new(),
            links: Vec::new(),
            size: (0, MARGIN),
            page,
            pages,
            budget: MAX_CELLS - shown.len() - 1,
        };
        match root {
            Some(root) => {
                self.place_branch(&mut layout, root, shown, &[], 0);
            }
            None => {
                self.place_children(&mut layout, shown, None, 0);
            }
        }
        layout
    }

    /// Places an agent at the vertical centre of its children, and returns that position.
    fn place_branch<'a>(
        &'a self,
        layout: &mut Layout<'a>,
        node: &'a Node,
        shown: &[usize],
        omitted: &[usize],
        depth: usize,
    ) -> usize {
        let more = omitted.first().map(|worst| Content::More {
            parent: node,
            agents: omitted.iter().map(|at| self.nodes[*at].descendants + 1).sum(),
            worst: self.nodes[*worst].worst,
        });
        let top = layout.size.1;
        let targets = self.place_children(layout, shown, more, depth + 1);
        let ends = targets.first().zip(targets.last());
        let y = ends.map_or(top + CELL.1 / 2, |(first, last)| first.1.midpoint(last.1));
        let x = MARGIN + depth * LEVEL_WIDTH + CELL.0 / 2;
        layout.size = (layout.size.0.max(x + CELL.0 / 2 + MARGIN), layout.size.1.max(top + CELL.1 + MARGIN));
        layout.links.extend(targets.into_iter().map(|target| ((x, y), target)));
        layout.cells.push(((x, y), Content::Expanded(node)));
        y
    }

    /// Places siblings below everything else, and returns the points that their parent links to.
    fn place_children<'a>(
        &'a self,
        layout: &mut Layout<'a>,
        shown: &[usize],
        more: Option<Content<'a>>,
        depth: usize,
    ) -> Vec<Point> {
        let (mut expanded, mut boxed) = (Vec::new(), Vec::new());
        for &at in shown {
            let cost = self.nodes[at].children.len().min(MAX_CHILDREN + 1);
            if depth < MAX_DEPTH && (1..=layout.budget).contains(&cost) {
                layout.budget -= cost;
                expanded.push(at);
            } else {
                boxed.push(at);
            }
        }
        // Drawing by name keeps agents in place when their statuses change.
        expanded.sort_unstable();
        boxed.sort_unstable();
        let (left, mut targets) = (MARGIN + depth * LEVEL_WIDTH, Vec::new());
        for at in expanded {
            let children = self.by_severity(&self.nodes[at].children);
            let (shown, omitted) = children.split_at(children.len().min(MAX_CHILDREN));
            targets
                .push((left + CELL.0 / 2, self.place_branch(layout, &self.nodes[at], shown, omitted, depth)));
        }
        let contents: Vec<Content> =
            boxed.into_iter().map(|at| Content::Collapsed(&self.nodes[at])).chain(more).collect();
        if !contents.is_empty() {
            let top = layout.size.1;
            let columns = if depth == 0 { BOX_COLUMNS + 2 } else { BOX_COLUMNS };
            let size =
                (contents.len().min(columns) * CELL.0, contents.len().div_ceil(columns) * CELL.1 + MARGIN);
            for (at, content) in contents.into_iter().enumerate() {
                let (x, y) = (left + at % columns * CELL.0 + CELL.0 / 2, top + at / columns * CELL.1 + 44);
                layout.cells.push(((x, y), content));
            }
            layout.boxes.push(((left, top), size));
            layout.size = (layout.size.0.max(left + size.0 + MARGIN), top + size.1 + MARGIN);
            targets.push((left, top + size.1 / 2));
        }
        targets
    }
}

pub(super) type Point = (usize, usize);

/// What a cell of the layout shows.
#[derive(Debug)]
pub(super) enum Content<'a> {
    /// An agent that is linked to its children.
    Expanded(&'a Node),
    /// An agent whose children, if it has any, are not drawn.
    Collapsed(&'a Node),
    /// The children of `parent` that did not fit, with their descendants.
    More { parent: &'a Node, agents: usize, worst: MapStatus },
}

#[derive(Debug)]
pub(super) struct Layout<'a> {
    /// The centre and the content of each cell.
    pub(super) cells: Vec<(Point, Content<'a>)>,
    /// The top left corner and the size of each box.
    pub(super) boxes: Vec<(Point, Point)>,
    /// The links from parents to their children and boxes.
    pub(super) links: Vec<(Point, Point)>,
    pub(super) size: Point,
    pub(super) page: usize,
    pub(super) pages: usize,
    /// The number of cells that may still be added.
    budget: usize,
}
