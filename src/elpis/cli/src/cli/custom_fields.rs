//! `elpis custom-field`.

use super::PageOptions;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum CustomFieldCommand {
    /// List the fields that have a defined type
    List(PageOptions),
    /// Define a field for all agents, or change its type
    ///
    /// Example: `elpis custom-field define Runbook --type link`
    Define {
        /// Name of the field
        name: String,
        /// Type of the field's values: text, link or teamviewer
        #[arg(long = "type", value_name = "TYPE")]
        field_type: String,
    },
    /// Delete the definition of a field. The agents keep their values
    Delete {
        /// Name of the field
        name: String,
    },
    /// List an agent's fields with their links and errors
    Show {
        /// Agent name, or an ID such as id:12
        agent: String,
    },
    /// Set one field of an agent
    ///
    /// Example: `elpis custom-field set web-1 "TeamViewer ID" 623596886`
    Set {
        /// Agent name, or an ID such as id:12
        agent: String,
        /// Name of the field
        name: String,
        /// The value; "" removes it, so that a value that the agent reports applies again
        value: String,
    },
}
