//! Changes to menu links. Each one appears in this node's menu immediately.

use elpis_console_core::app::App;
use elpis_console_core::auth::{Caller, menu_links};
use elpis_console_core::http::error::ApiError;
use elpis_store::CommandResult;
use elpis_store::menu_links::{DeleteMenuLink, SetMenuLink};

pub(super) async fn set(
    caller: &Caller,
    app: &App,
    name: &str,
    url: &str,
) -> Result<CommandResult<()>, ApiError> {
    let result = caller.execute(app, &SetMenuLink { name: name.to_owned(), url: url.to_owned() }).await?;
    menu_links::refresh(app).await;
    Ok(result)
}

pub(super) async fn delete(caller: &Caller, app: &App, name: &str) -> Result<(), ApiError> {
    caller.execute_delete(app, &DeleteMenuLink(name.to_owned())).await?;
    menu_links::refresh(app).await;
    Ok(())
}
