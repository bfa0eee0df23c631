//! `elpis news`.

use super::PageOptions;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum NewsCommand {
    /// List the news items, including expired ones
    List(PageOptions),
    /// Post a news item on the start page of all users
    ///
    /// Example: `elpis news add "Network maintenance" --text "Saturday from 22:00" --expires 7d`
    Add {
        /// Title of the item
        title: String,
        #[command(flatten)]
        options: NewsOptions,
    },
    /// Change a news item
    Set {
        /// ID of the item
        id: u32,
        /// The new title
        #[arg(long, value_name = "TEXT")]
        title: Option<String>,
        #[command(flatten)]
        options: NewsOptions,
    },
    /// Delete a news item
    Delete {
        /// ID of the item
        id: u32,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NewsOptions {
    /// Plain text of up to 1,000 characters and 10 lines
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) text: Option<String>,
    /// When the item leaves the start page, such as 7d, "2027-01-30 22:00" or never
    #[arg(long, value_name = "TIME")]
    pub(crate) expires: Option<String>,
}
