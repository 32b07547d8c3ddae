//! The arguments of `odeon new` and `odeon dev`.

use clap::Args;
use std::path::PathBuf;

/// `odeon new`
#[derive(Debug, Args)]
pub(crate) struct NewArgs {
    /// The project's name, or the path of its new directory.
    pub(crate) name: PathBuf,
    /// Create a Python project with FastAPI instead of a Rust crate.
    #[arg(long)]
    pub(crate) python: bool,
    /// The path of a clone of Odeon, the URL of its Git repository, or with --python a wheel. By default, the project depends on
    /// the source that this program was built or installed from.
    #[arg(long, value_name = "SOURCE")]
    pub(crate) odeon: Option<String>,
}

/// `odeon dev`
#[derive(Debug, Args)]
pub(crate) struct DevArgs {
    /// The number of hosts. They are named h1, h2 and so on.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=50))]
    pub(crate) hosts: u8,
    /// A capability of all hosts, or of one host, as in `h1:archive=true`.
    #[arg(long, value_name = "[HOST:]K=V")]
    pub(crate) capability: Vec<String>,
    /// The workers' executables or Python scripts. Omit them if you want to use `odeon deploy`.
    pub(crate) paths: Vec<String>,
    /// Deploy the programs again whenever their code changes, and keep the states.
    ///
    /// A path can then also be the folder of a crate or of a Python project. The default is the current folder.
    #[arg(long, conflicts_with_all = ["kill", "restart"])]
    pub(crate) reload: bool,
    /// Discard the states and deployments that earlier runs in this working directory have left.
    #[arg(long, conflicts_with_all = ["kill", "restart"])]
    pub(crate) fresh: bool,
    /// Kill this host of the `odeon dev` that is running in another terminal, to simulate a crash.
    #[arg(long, value_name = "HOST", conflicts_with_all = ["hosts", "capability", "paths", "restart"])]
    pub(crate) kill: Option<String>,
    /// Restart this host of the `odeon dev` that is running in another terminal. The host keeps its data.
    #[arg(long, value_name = "HOST", conflicts_with_all = ["hosts", "capability", "paths"])]
    pub(crate) restart: Option<String>,
}
