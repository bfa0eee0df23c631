//! `elpis map`.

use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum MapCommand {
    /// Show the items of a map with their statuses
    Show {
        /// ID of the map
        id: u32,
    },
    /// Add a map
    Add {
        /// Name of the map
        name: String,
        #[command(flatten)]
        options: MapOptions,
    },
    /// Change the name, group or size of a map
    Set {
        /// ID of the map
        id: u32,
        /// The new name
        #[arg(long, value_name = "TEXT")]
        name: Option<String>,
        #[command(flatten)]
        options: MapOptions,
    },
    /// Add an agent, module, group, nested map, label or line to a map
    ///
    /// Example: `elpis map add-item 1 --agent web-1 --x 200 --y 120`
    AddItem {
        /// ID of the map
        id: u32,
        /// The agent to show, or the module's agent
        #[arg(long, value_name = "NAME")]
        agent: Option<String>,
        /// The module to show; without --agent, its ID
        #[arg(long, value_name = "NAME")]
        module: Option<String>,
        /// The group to show, or the nested map's group
        #[arg(long, value_name = "NAME")]
        group: Option<String>,
        /// The map to nest
        #[arg(long, value_name = "NAME")]
        map: Option<String>,
        #[command(flatten)]
        options: MapItemOptions,
    },
    /// Move an item, or change its label or icon
    SetItem {
        /// ID of the map
        id: u32,
        /// ID of the item; `elpis map show` lists them
        item: u32,
        #[command(flatten)]
        options: MapItemOptions,
    },
    /// Remove an item from a map
    RemoveItem {
        /// ID of the map
        id: u32,
        /// ID of the item
        item: u32,
    },
    /// Upload the background image of a map
    SetBackground {
        /// ID of the map
        id: u32,
        /// A PNG or JPEG file of up to 2 MiB
        file: PathBuf,
    },
    /// Remove the background image of a map
    RemoveBackground {
        /// ID of the map
        id: u32,
    },
}

#[derive(Debug, Args)]
pub(crate) struct MapOptions {
    /// The group whose users can open the map
    #[arg(long, value_name = "NAME")]
    pub(crate) group: Option<String>,
    /// The width, from 200 to 4000. A new map defaults to 1200
    #[arg(long, value_name = "N")]
    pub(crate) width: Option<u16>,
    /// The height, from 200 to 4000. A new map defaults to 600
    #[arg(long, value_name = "N")]
    pub(crate) height: Option<u16>,
}

#[derive(Debug, Args)]
pub(crate) struct MapItemOptions {
    /// The text. Defaults to the object's name
    #[arg(long, value_name = "TEXT")]
    pub(crate) label: Option<String>,
    /// server, database, switch, router, firewall, cloud, building, gauge, group or map
    #[arg(long, value_name = "NAME")]
    pub(crate) icon: Option<String>,
    /// Distance of the centre, or of a line's start, from the left edge
    #[arg(long, value_name = "N")]
    pub(crate) x: Option<u16>,
    /// Distance of the centre, or of a line's start, from the top edge
    #[arg(long, value_name = "N")]
    pub(crate) y: Option<u16>,
    /// Distance of a line's end from the left edge
    #[arg(long, value_name = "N")]
    pub(crate) x2: Option<u16>,
    /// Distance of a line's end from the top edge
    #[arg(long, value_name = "N")]
    pub(crate) y2: Option<u16>,
}
