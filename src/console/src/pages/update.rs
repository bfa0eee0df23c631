//! The Update page: the running versions, the uploaded image, the update plan and the progress of the
//! rollout.

use super::layout::{Live, View};
use super::{mark_as, time_as};
use crate::node_status::{Status, Update};
use crate::update::Plan;
use axum::response::Response;
use maud::{Markup, html};

impl View {
    /// Renders the Update page. `image_url` is this machine's configured download URL for images, or empty.
    /// `error` is the reason why the last action failed, or empty.
    pub(crate) fn update(&self, plan: Result<&Plan, &str>, place: &str, error: &str) -> Response {
        let status = self.cluster.as_deref();
        let going = status.and_then(|status| status.update.as_ref()).filter(|update| update.state == "going");
        let body = html! {
            div.head { h1 { "Update" } a href="/cluster" { "Back to cluster" } }
            @if !error.is_empty() { p.note.bad role="alert" { (error) } }
            div.stack {
                @if let Some(status) = status {
                    section.panel { header { h2 { "Nodes" } } (versions(status)) }
                    @if let Some(update) = &status.update { section.panel { (rollout(update)) } }
                }
                @if going.is_some() {
                    form.pad method="post" action="/cluster/update/order" {
                        (self.csrf())
                        button.button name="order" value="stop" { "Stop update" }
                    }
                } @else {
                    (self.take(place))
                    section.panel.account { header { h2 { "Rolling update" } } (self.begin(plan)) }
                }
            }
            p.muted { "API: " code { "curl -T elpis.iso https://…/api/v1/update/image" } " or " code { "POST /api/v1/update/fetch" } ", then " code { "POST /api/v1/update/start" } "." }
        };
        // Refresh only during a rollout; at other times it would clear the selected file.
        self.show("Update", "Cluster", &Live::Refresh(if going.is_some() { 2 } else { 0 }), &body)
    }

    fn take(&self, place: &str) -> Markup {
        html! {
            section.panel.account {
                header { h2 { "Image" } span.muted { "must be signed by the publisher of the installed image" } }
                form.pad method="post" action="/cluster/update/image" enctype="multipart/form-data" {
                    (self.csrf())
                    label { "Image file (elpis-VERSION.iso)" input type="file" name="image" accept=".iso" required; }
                    button.button.main { "Upload to this node" }
                }
                form.pad method="post" action="/cluster/update/fetch" {
                    (self.csrf())
                    label { "Or a URL from which this node downloads the image" input type="url" name="url" maxlength="2048" placeholder="https://" value=(place) required; }
                    button.button { "Download image" }
                }
            }
        }
    }

    fn begin(&self, plan: Result<&Plan, &str>) -> Markup {
        let plan = match plan {
            Ok(plan) => plan,
            Err(why) => return html! { p.pad.muted { (why) } },
        };
        let pause = plan.against.iter().any(|text| text.contains("--with-pause"));
        html! {
            form.pad method="post" action="/cluster/update/order" {
                (self.csrf())
                p { "Version " strong { (plan.version) } ": " (plan.nodes.join(", ")) ", about " (plan.seconds / 60) " minutes. Each node "
                    "is drained, restarted and monitored for a minute before the next one is updated." }
                @if !plan.against.is_empty() { ul.note { @for text in &plan.against { li { (text) } } } }
                @if pause { label { input type="checkbox" name="with_pause" value="1"; " Allow monitoring to pause during the update" } }
                button.button.main name="order" value="start" { "Update all nodes" }
            }
        }
    }
}

fn versions(status: &Status) -> Markup {
    html! {
        table {
            thead { tr { th { "Node" } th { "State" } th { "Version" } th { "Image" } } }
            tbody {
                @for node in &status.nodes {
                    tr { td { (node.name) } td { (node.state) } td { (node.program) } td { (node.image) } }
                }
            }
        }
    }
}

fn rollout(update: &Update) -> Markup {
    let (state, words) = match update.state.as_str() {
        "going" => ("unknown", "in progress"),
        "done" => ("normal", "done"),
        _ => ("critical", "stopped"),
    };
    html! {
        header { h2 { "Update to version " (update.version) } (mark_as(state, words))
            span.muted { "started " (time_as(update.begun_ms / 1000, "%Y-%m-%d %H:%M:%S")) } }
        @if let Some(why) = &update.why { p.note.bad { (why) } }
        table {
            thead { tr { th { "Node" } th { "Previous version" } th { "Status" } } }
            tbody {
                @for node in &update.nodes { tr { td { (node.name) } td { (node.from) } td { (node.text) } } }
            }
        }
    }
}
