//! Prints the template of the gettext catalogues: every message in the paths of `po/POTFILES`. `scripts/translations`
//! runs it in the repository's root.

#[cfg(test)]
mod catalog_tests;
mod phrase;
mod rust;
mod script;
mod template;
mod yaml;

fn main() -> anyhow::Result<()> {
    print!("{}", template::Template::extract(".".as_ref())?);
    Ok(())
}
