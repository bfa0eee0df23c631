//! The description of a command that is generated from its operation.

/// A command that sends one request. It has the operation's name and summary. The path parameters are its arguments,
/// and the fields of the body its options.
#[derive(Clone, Copy, Debug)]
pub struct Cli {
    pub output: CliOutput,
    /// The fields of the body that are arguments instead, in order.
    pub arguments: &'static [&'static str],
    /// The words after the command's name in its example; empty = none.
    pub example: &'static str,
}

/// What a command prints without `--json`.
#[derive(Clone, Copy, Debug)]
pub enum CliOutput {
    Table {
        columns: &'static [&'static str],
        if_empty: &'static str,
    },
    /// The changed settings.
    Changes,
    /// A confirmation, in which `{NAME}` is an argument. Otherwise, `{id}` is the ID of the new object.
    Message(&'static str),
}

impl Cli {
    pub const CHANGES: Cli = Cli { output: CliOutput::Changes, arguments: &[], example: "" };

    pub const fn table(columns: &'static [&'static str], if_empty: &'static str) -> Cli {
        Cli { output: CliOutput::Table { columns, if_empty }, ..Cli::CHANGES }
    }

    pub const fn message(text: &'static str) -> Cli {
        Cli { output: CliOutput::Message(text), ..Cli::CHANGES }
    }

    pub const fn arguments(self, arguments: &'static [&'static str]) -> Cli {
        Cli { arguments, ..self }
    }

    pub const fn example(self, example: &'static str) -> Cli {
        Cli { example, ..self }
    }
}
