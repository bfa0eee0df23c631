//! The pages of the manual.

use super::{INDEX, find_page, markdown};
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::Response;
use elpis_console_core::app::App;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::layout::{html_document, html_response, theme};
use elpis_console_core::ui::{ErrorPage, assets, outage};
use maud::{PreEscaped, html};
use std::sync::Arc;

pub(super) async fn index(State(app): State<Arc<App>>, headers: HeaderMap) -> Result<Response, ErrorPage> {
    render(&app, INDEX, &headers).await
}

pub(super) async fn show(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Response, ErrorPage> {
    render(&app, name.trim_end_matches(".md"), &headers).await
}

async fn render(app: &App, name: &str, headers: &HeaderMap) -> Result<Response, ErrorPage> {
    let notices = outage::public_region(app).await;
    let text = find_page(name)
        .ok_or_else(|| ApiError::not_found("The manual has no such page. See /manual for its contents."))?;
    let page = markdown::render(name, text);
    let sections: Vec<_> = page.headings.iter().filter(|(level, ..)| *level == 2).collect();
    let body = html! {
        body {
            a.skip href="#main" { "Skip to content" }
            header.bar { div {
                a.brand href="/" { img src=(assets::icon()) alt=""; "Elpis" }
                nav.side aria-label="Main" { a.button.quiet href="/" { "Console" } a.button.quiet href="/manual" aria-current="page" { "Manual" } }
            } }
            main #main.manual { (notices) div.cols {
                article.panel { (PreEscaped(&page.html)) }
                @if sections.len() > 2 { nav.side-nav.wide aria-label="On this page" {
                    @for (_, anchor, text) in sections { a href={"#" (anchor)} { (text) } }
                } }
            } }
        }
    };
    let title = page.headings.first().map_or("Manual", |(_, _, text)| text);
    Ok(html_response(html_document(title, theme(headers), &body)))
}
