//! The "Add a node" page: lists the machines that are waiting to join, and accepts one by its join code.

use super::layout::{Live, View};
use super::mark_as;
use crate::node_status::{Accept, Status};
use axum::response::Response;
use maud::{Markup, html};

/// Warning for a machine that runs from its install media.
const LIVE: &str = "It is running from its install media and loses all data on restart. Install it first: press i on \
     its screen";

impl View {
    /// Renders the "Add a node" page. `address` is the most recently selected or entered address. `error` is
    /// the reason why that machine was not added, or empty.
    pub(crate) fn accept(&self, address: &str, error: &str) -> Response {
        let waiting = self.cluster.iter().flat_map(|status| &status.waiting);
        let body = html! {
            div.head { h1 { "Add a node" } a href="/cluster" { "Back to cluster" } }
            section.panel.account {
                header { h2 { "New appliance" } span.muted { "it discards its own single-node cluster and joins this one" } }
                form.pad method="post" action="/cluster/accept" {
                    @if !error.is_empty() { p.error role="alert" { (mark_as("critical", "")) " " (error) } }
                    (self.csrf())
                    label { "Appliance address" input type="text" name="address" list="waiting" value=(address) maxlength="128" required autocomplete="off" spellcheck="false"; }
                    datalist #waiting { @for one in waiting { option value=(one.address) { (one.name) } } }
                    label { "Join code (the six words on the appliance's screen)" input type="text" name="words" maxlength="100" required autocomplete="off" autocapitalize="off" spellcheck="false"; }
                    button.button.main { "Add node" }
                }
            }
            p.muted { "If the appliance shows no join code, it already has agents or other nodes. In that case, \
             create a join code on the " a href="/cluster/orders" { "Actions" }
                " page and enter it on the appliance. CLI: " code { "elpis cluster accept ADDRESS WORDS" }
                ". API: " code { "POST /api/v1/cluster/accept" } "." }
        };
        // No auto-refresh: it would discard form input.
        self.show("Add a node", "Cluster", &Live::Refresh(0), &body)
    }
}

/// Renders the machines that are waiting to join, and the progress of the most recent join.
pub(super) fn waiting(status: &Status) -> Markup {
    html! {
        @if let Some(accept) = &status.accept { (how_far(accept)) }
        @if !status.waiting.is_empty() { table { tbody { @for one in &status.waiting { tr {
            td { strong { (one.name) } " at " span.mono { (one.address) } " is waiting to join"
                @if one.live { ". " (LIVE) } }
            td { a.button href=(format!("/cluster/accept?address={}", one.address)) { "Add to cluster" } }
        } } } } }
    }
}

fn how_far(accept: &Accept) -> Markup {
    let name = if accept.name.is_empty() { &accept.address } else { &accept.name };
    let step = match accept.step.as_str() {
        "connect" => "is being contacted",
        "prove" => "is verifying the join code",
        "check" => "is reporting its identity and whether it can join",
        "offer" => "is receiving the cluster's address",
        "join" => "is discarding its own cluster and joining this one, which takes a minute or two",
        _ => "is about to join",
    };
    html! {
        p.pad role="status" {
            @if !accept.error.is_empty() { (mark_as("critical", "join failed")) " " (name) ": " (accept.error) }
            @else if accept.done { (mark_as("normal", "joined")) " " (name) " is now a cluster member" }
            @else { (mark_as("not_init", "in progress")) " " (name) " " (step) }
        }
    }
}
