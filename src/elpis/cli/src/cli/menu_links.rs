//! `elpis menu-link`.

use super::PageOptions;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum MenuLinkCommand {
    /// List the links in the console's menu
    List(PageOptions),
    /// Add a link to the menu of all users, or change its URL
    ///
    /// Example: `elpis menu-link set Wiki https://wiki.example.org/`
    Set {
        /// Name of the link, which is its label
        name: String,
        /// An HTTPS or HTTP URL
        url: String,
    },
    /// Delete a link from the menu
    Delete {
        /// Name of the link
        name: String,
    },
}
