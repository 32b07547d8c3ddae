//! The arguments of `odeon state`.

use clap::Subcommand;
use std::path::PathBuf;

/// `odeon state …`
#[derive(Debug, Subcommand)]
pub(crate) enum StateCommand {
    /// List the stored states, with their sizes and the times of their last saves.
    List,
    /// Print an actor's stored state as JSON.
    Show {
        /// The actor's global name.
        target: String,
    },
    /// Write all states to a file, as one line of JSON each.
    ///
    /// It is not a snapshot, because actors continue to save during the export.
    Export {
        /// The file, or `-` for standard output.
        file: PathBuf,
        /// Omit the last line, which has the number of states. An import then cannot detect missing lines.
        #[arg(long)]
        no_count: bool,
    },
    /// Store the states of an exported file.
    ///
    /// The whole file is checked first.
    Import {
        /// The file, or `-` for standard input.
        file: PathBuf,
        /// Also replace the states of running actors, which restart with the imported ones.
        #[arg(long)]
        replace: bool,
        /// Import a file whose last line is missing or has another count, because lines were removed or added.
        #[arg(long)]
        partial: bool,
    },
    /// Delete an actor's stored state, and free its global name.
    ///
    /// Stop the actor first.
    Forget {
        /// The actor's global name.
        target: String,
    },
    /// Accept a replica or a database as the source of truth.
    ///
    /// Use it for a store that has lost data, that belongs to another cluster, or that has not been used so far.
    Adopt {
        /// A host, whose replica becomes the whole store. Or `postgres://…`, which needs no running agent. Or `built-in`, to stop using
        /// Postgres.
        #[arg(env = "ODEON_STATE", hide_env_values = true)]
        store: String,
    },
}
