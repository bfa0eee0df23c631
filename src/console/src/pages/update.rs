//! The Update page: the running versions, the uploaded image, the update plan and the progress of the
//! rollout.

use super::layout::{LiveUpdate, View};
use super::{format_utc, labelled_badge};
use crate::node_status::{Status, Update};
use crate::update::UpdatePlan;
use axum::response::Response;
use maud::{Markup, html};

impl View {
    /// Renders the Update page. `image_url` is this machine's configured download URL for images, or empty.
    /// `error` is the reason why the last action failed, or empty.
    pub(crate) fn update_page(
        &self,
        plan: Result<&UpdatePlan, &str>,
        image_url: &str,
        error: &str,
    ) -> Response {
        let status = self.cluster.as_deref();
        let active_rollout =
            status.and_then(|status| status.update.as_ref()).filter(|update| update.state == "going");
        let body = html! {
            div.head { h1 { "Update" } a href="/cluster" { "Back to cluster" } }
            @if !error.is_empty() { p.note.bad role="alert" { (error) } }
            div.stack {
                @if let Some(status) = status {
                    section.panel { header { h2 { "Nodes" } } (version_table(status)) }
                    @if let Some(update) = &status.update { section.panel { (rollout_progress(update)) } }
                }
                @if active_rollout.is_some() {
                    form.pad method="post" action="/cluster/update/order" {
                        (self.csrf())
                        button.button name="order" value="stop" { "Stop update" }
                    }
                } @else {
                    (self.image_forms(image_url))
                    section.panel.account { header { h2 { "Rolling update" } } (self.start_form(plan)) }
                }
            }
            p.muted { "API: " code { "curl -T elpis.iso https://…/api/v1/update/image" } " or " code { "POST /api/v1/update/fetch" } ", then " code { "POST /api/v1/update/start" } "." }
        };
        // Refresh only during a rollout; at other times it would clear the selected file.
        self.render(
            "Update",
            "Cluster",
            &LiveUpdate::Refresh(if active_rollout.is_some() { 2 } else { 0 }),
            &body,
        )
    }

    fn image_forms(&self, image_url: &str) -> Markup {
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
                    label { "Or a URL from which this node downloads the image" input type="url" name="url" maxlength="2048" placeholder="https://" value=(image_url) required; }
                    button.button { "Download image" }
                }
            }
        }
    }

    fn start_form(&self, plan: Result<&UpdatePlan, &str>) -> Markup {
        let plan = match plan {
            Ok(plan) => plan,
            Err(why) => return html! { p.pad.muted { (why) } },
        };
        let needs_pause = plan.blockers.iter().any(|text| text.contains("--with-pause"));
        html! {
            form.pad method="post" action="/cluster/update/order" {
                (self.csrf())
                p { "Version " strong { (plan.version) } ": " (plan.nodes.join(", ")) ", about " (plan.seconds / 60) " minutes. Each node "
                    "is drained, restarted and monitored for a minute before the next one is updated." }
                @if !plan.blockers.is_empty() { ul.note { @for text in &plan.blockers { li { (text) } } } }
                @if needs_pause { label { input type="checkbox" name="with_pause" value="1"; " Allow monitoring to pause during the update" } }
                button.button.main name="order" value="start" { "Update all nodes" }
            }
        }
    }
}

fn version_table(status: &Status) -> Markup {
    html! {
        table {
            thead { tr { th { "Node" } th { "State" } th { "Version" } th { "Image" } } }
            tbody {
                @for node in &status.nodes {
                    tr { td { (node.name) } td { (node.state) } td { (node.version) } td { (node.image) } }
                }
            }
        }
    }
}

fn rollout_progress(update: &Update) -> Markup {
    let (state, label) = match update.state.as_str() {
        "going" => ("unknown", "in progress"),
        "done" => ("normal", "done"),
        _ => ("critical", "stopped"),
    };
    html! {
        header { h2 { "Update to version " (update.version) } (labelled_badge(state, label))
            span.muted { "started " (format_utc(update.begun_ms / 1000, "%Y-%m-%d %H:%M:%S")) } }
        @if let Some(why) = &update.why { p.note.bad { (why) } }
        table {
            thead { tr { th { "Node" } th { "Previous version" } th { "Status" } } }
            tbody {
                @for node in &update.nodes { tr { td { (node.name) } td { (node.from) } td { (node.text) } } }
            }
        }
    }
}
