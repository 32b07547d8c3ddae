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
    /// Print some rows of an actor's table, without waking the actor.
    Rows {
        /// The actor's global name.
        target: String,
        /// The field that holds the table. It can be omitted if the actor has only one.
        table: Option<String>,
        /// Begin after this key, which is a string or JSON.
        #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
        after: Option<String>,
        /// The maximum number of rows.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        limit: u32,
    },
    /// Read every table, and list the ranges of keys that are lost.
    ///
    /// Run it after a recovery from a single replica.
    Check,
    /// Write all states and the rows of their tables to a file, as one line of JSON each.
    ///
    /// It is not a snapshot, because actors continue to save during the export.
    Export {
        /// The file, or `-` for standard output.
        file: PathBuf,
        /// Replace the file if it exists.
        #[arg(long)]
        overwrite: bool,
        /// Omit the last line, which has the number of states. An import then cannot detect missing lines.
        #[arg(long)]
        no_count: bool,
        /// Leave out the rows of tables that are lost, instead of failing.
        #[arg(long)]
        skip_lost_rows: bool,
        /// Do the same, but take those rows from an older version of their page if there is one. They may be outdated.
        #[arg(long)]
        use_older_rows: bool,
    },
    /// Store the states of an exported file, or of a standalone program.
    ///
    /// The whole file is checked first.
    Import {
        /// The file, `-` for standard input, or the state folder of a standalone program that has stopped.
        file: PathBuf,
        /// Replace the states that are already stored. Running actors restart with the imported ones.
        #[arg(long)]
        replace: bool,
        /// Import a file whose last line is missing or has another count, because lines were removed or added.
        #[arg(long)]
        partial: bool,
        /// Import states that the current build cannot read, or of which it would reset a field. Skip the lost rows of a folder.
        #[arg(long)]
        allow_data_loss: bool,
    },
    /// Delete an actor's stored state, and free its global name.
    ///
    /// Stop the actor first. If it has unfinished deliveries or tasks, use `odeon delete`.
    Forget {
        /// The actor's global name.
        target: String,
    },
    /// Accept a replica or a database as the source of truth.
    ///
    /// Use it for a store that has lost data, that belongs to another cluster, or that has not been used so far.
    Adopt {
        /// A host, whose replica is merged with the others and becomes the whole store. Or `postgres://…`, which needs no running agent.
        /// Or `built-in`, to stop using Postgres.
        #[arg(env = "ODEON_STATE", hide_env_values = true)]
        store: String,
    },
}
