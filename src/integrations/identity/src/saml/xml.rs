//! Bounded XML parsing, and navigation by local names. The parser rejects document type declarations.

pub(super) use saml_rs::xml::dom::Node;
use saml_rs::xml::{XmlLimits, dom};

/// Returns limits that leave room for several thousand groups.
pub(super) fn limits() -> XmlLimits {
    XmlLimits { max_depth: 32, max_nodes: 10_000, ..XmlLimits::default() }
}

pub(super) fn parse(xml: &str) -> Result<Node, String> {
    let document = dom::parse_with_limits(xml, limits());
    document.map(|document| document.root).map_err(|error| crate::sso::quote(&error.to_string()))
}

/// Returns the elements that are reached from `node` through children with these names.
pub(super) fn select<'a>(node: &'a Node, path: &[&str]) -> Vec<&'a Node> {
    path.iter().fold(vec![node], |nodes, name| {
        nodes.into_iter().flat_map(|node| &node.children).filter(|child| child.local_name == *name).collect()
    })
}

/// Returns all elements with this name, at any depth and including `node`.
pub(super) fn find_all<'a>(node: &'a Node, name: &str) -> Vec<&'a Node> {
    let own = (node.local_name == name).then_some(node);
    own.into_iter().chain(node.children.iter().flat_map(|child| find_all(child, name))).collect()
}

/// Returns `node` and all elements below it.
pub(super) fn descendants(node: &Node) -> Vec<&Node> {
    std::iter::once(node).chain(node.children.iter().flat_map(descendants)).collect()
}
