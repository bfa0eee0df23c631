//! The cluster's Actions page: a form for administrative actions on nodes, with the result of the last one.

use super::layout::{Live, View};
use crate::cluster_admin::Order;
use axum::response::Response;
use elpis_node_api::{Chosen, Role};
use maud::html;

/// PURE: Returns every combination of node roles, formatted by [`Chosen`]. Those that include a database
/// replica come first.
fn choices() -> Vec<String> {
    let all = (1u8 << Role::SWITCHED.len()) - 1;
    let sets = [true, false].into_iter().flat_map(|copy| (0..=all).rev().map(move |set| (copy, set)));
    let words = |(copy, set): (bool, u8)| {
        let roles = (0u8..).zip(Role::SWITCHED).filter(|(bit, _)| set & (1 << bit) != 0);
        Chosen { roles: roles.map(|(_, role)| role).collect(), copy: Some(copy) }.to_string()
    };
    sets.map(words).collect()
}

impl View {
    /// Renders the Actions page. `message` or `error` holds the result of the last action; both are empty if
    /// there was none.
    pub(crate) fn orders(&self, last: Option<Order>, said: &str, error: &str) -> Response {
        let nodes = self.cluster.iter().flat_map(|status| &status.nodes);
        let body = html! {
            div.head { h1 { "Actions" } a href="/cluster" { "Back to cluster" } }
            @if !said.is_empty() { p.note role="status" { (said) } }
            section.panel.account {
                header { h2 { "Run an action" } span.muted { "enter the node's name to confirm" } }
                form.pad method="post" action="/cluster/orders" {
                    @if !error.is_empty() { p.error role="alert" { (super::mark_as("critical", "")) " " (error) } }
                    (self.csrf())
                    label { "Action"
                        select name="order" {
                            @for order in Order::ALL { option value=(order.name()) selected[last == Some(order)] { (order.text()) } }
                        }
                    }
                    label { "Node name or virtual IP (leave empty when adding a node)" input type="text" name="node" list="nodes" maxlength="150" autocomplete="off" spellcheck="false"; }
                    datalist #nodes { @for node in nodes { option value=(node.name) { (node.state) } } }
                    label { "Roles (used only when setting a node's roles)"
                        select name="roles" { @for choice in choices() { option value=(choice) { (choice.replace(',', ", ")) } } }
                    }
                    button.button.main { "Run action" }
                }
            }
            p.muted { "CLI: " code { "elpis node drain NAME" } ", " code { "elpis database switchover NAME" } ". API: " code { "POST /api/v1/cluster/ACTION" } "." }
            p.muted { "If a disk is filling up, review the " a href="/cluster/keep" { "retention settings" } "." }
            p.muted { "If an appliance cannot be reached in any other way, use its " a href="/cluster/emergency" { "emergency login" } "." }
        };
        // No auto-refresh: it would discard form input.
        self.show("Actions", "Cluster", &Live::Refresh(0), &body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_choice_is_one_that_is_understood() {
        let sets: std::collections::BTreeSet<_> =
            choices().iter().map(|text| text.parse::<Chosen>().unwrap().to_string()).collect();
        assert_eq!((choices().len(), sets.len(), choices()[0].as_str()), (16, 16, "all"));
    }
}
