//! Orders to the cluster: which, for which node, and what came of the last one.

use super::layout::{Live, View};
use crate::orders::Order;
use axum::response::Response;
use elpis_node_api::{Chosen, Role};
use maud::html;

/// PURE: everything that a node can be told to do, as [`Chosen`] writes it; what keeps a copy of the database first.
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
    /// `said` and `error`: what the last order came to, one of them, or both empty.
    pub(crate) fn orders(&self, last: Option<Order>, said: &str, error: &str) -> Response {
        let nodes = self.cluster.iter().flat_map(|status| &status.nodes);
        let body = html! {
            div.head { h1 { "Orders" } a href="/cluster" { "back to the cluster" } }
            @if !said.is_empty() { p.note role="status" { (said) } }
            section.panel.account {
                header { h2 { "Order" } span.muted { "typing the name confirms it" } }
                form.pad method="post" action="/cluster/orders" {
                    @if !error.is_empty() { p.error role="alert" { (super::mark_as("critical", "")) " " (error) } }
                    (self.csrf())
                    label { "What"
                        select name="order" {
                            @for order in Order::ALL { option value=(order.name()) selected[last == Some(order)] { (order.text()) } }
                        }
                    }
                    label { "Name of the node, or the address (nothing for a new node)" input type="text" name="node" list="nodes" maxlength="150" autocomplete="off" spellcheck="false"; }
                    datalist #nodes { @for node in nodes { option value=(node.name) { (node.state) } } }
                    label { "Roles (only to choose what a node does)"
                        select name="roles" { @for choice in choices() { option value=(choice) { (choice.replace(',', ", ")) } } }
                    }
                    button.button.main { "Do it" }
                }
            }
            p.muted { "The same by command: " code { "elpis node drain NAME" } ", " code { "elpis database switchover NAME" } ", and by " code { "POST /api/v1/cluster/ORDER" } "." }
            p.muted { "A disk fills? " a href="/cluster/keep" { "How long data is kept" } "." }
            p.muted { "When an appliance can be reached in no other way: its " a href="/cluster/emergency" { "emergency login" } "." }
        };
        // What is typed must stay.
        self.show("Orders", "Cluster", &Live::Refresh(0), &body)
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
